// A guest that stores what it can learn of its host. The first argument names the case.
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

static void keep(long value) {
    int file = open("/data/kept", O_WRONLY | O_CREAT | O_APPEND, 0644);
    if (write(file, &value, sizeof value) < 0) pause();
    close(file);
}

static char *map(long at, int rights) {
    return mmap((void *)at, 3 * 4096, rights, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
}

// Not a guest: it runs a command as on a host where neither rdtsc nor cpuid can trap.
static void run_without_traps(char **command) {
    enum { ARCH_SET_CPUID = 0x1012 };
    struct sock_filter steps[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ, SYS_prctl, 1, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ, SYS_arch_prctl, 0, 4),
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, args)),
        BPF_JUMP(BPF_JMP | BPF_JEQ, PR_SET_TSC, 1, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ, ARCH_SET_CPUID, 0, 1),
        BPF_STMT(BPF_RET, SECCOMP_RET_ERRNO | EINVAL),
        BPF_STMT(BPF_RET, SECCOMP_RET_ALLOW),
    };
    struct sock_fprog filter = {sizeof steps / sizeof *steps, steps};
    prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
    if (!prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter)) execv(*command, command);
    abort();
}

int main(int count, char **words) {
    if (!strcmp(words[1], "address")) keep((long)map(0xc000000000, PROT_READ));
    if (!strcmp(words[1], "without-traps")) run_without_traps(words + 2);
    if (!strcmp(words[1], "counter")) {
        unsigned processor;
        keep(__builtin_ia32_rdtsc());
        keep(__builtin_ia32_rdtscp(&processor));
    }
    pause();
}
