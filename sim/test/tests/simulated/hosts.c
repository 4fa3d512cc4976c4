// A guest that stores what it can learn of its host. The first argument names the case.
#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

static void keep(long value) {
    int file = open("/data/kept", O_WRONLY | O_CREAT | O_APPEND, 0644);
    if (write(file, &value, sizeof value) < 0) pause();
    close(file);
}

static char *map(long at, int rights) {
    return mmap((void *)at, 3 * 4096, rights, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
}

int main(int count, char **words) {
    if (!strcmp(words[1], "address")) keep((long)map(0xc000000000, PROT_READ));
    pause();
}
