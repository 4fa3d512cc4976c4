// A guest that stores what it can learn of its host. The first argument names the case.
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

static void keep(long value) {
    int file = open("/data/kept", O_WRONLY | O_CREAT | O_APPEND, 0644);
    if (write(file, &value, sizeof value) < 0) pause();
    close(file);
}

static char *map(long at, int rights) {
    return mmap((void *)at, 3 * 4096, rights, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
}

// push rbx; xor eax, eax; inc eax; cpuid; pop rbx; ret.
#define MODEL "\x53\x31\xc0\xff\xc0\x0f\xa2\x5b\xc3"
#define SIMULATED_MODEL 0x306d4
#define PUT(to, code) memcpy(to, code, sizeof code - 1)
#define RUN(at) ((int (*)(void))(at))()

static void generate(int rounds) {
    char *code = map(0, PROT_READ | PROT_WRITE | PROT_EXEC), *later = map(0, PROT_WRITE);
    int ends[2], status;
    // mov eax, 0xa20f; ret.
    while (rounds--) assert(RUN(PUT(code, "\xb8\x0f\xa2\0\0\xc3")) == 0xa20f);
    keep(RUN(PUT(code + 16, MODEL)) == SIMULATED_MODEL);
    // rdtsc; ret. Then cpuid across two pages, and code that the kernel stores.
    keep(RUN(PUT(code + 32, "\x0f\x31\xc3")));
    keep(RUN(PUT(code + 4090, MODEL)));
    assert(!pipe(ends) && write(ends[1], MODEL, 9) == 9 && read(ends[0], code + 64, 9) == 9);
    keep(RUN(code + 64));
    // As in Java, another function of the page runs first. The data between them must stay.
    PUT(code + 8192, "\xc3\x0f\xa2\0\0" MODEL);
    RUN(code + 8192);
    keep(RUN(code + 8197));
    assert(code[8194] == '\xa2');
    PUT(later, MODEL);
    mprotect(later, 4096, PROT_READ | PROT_EXEC);
    if (!fork()) _exit(RUN(later) == SIMULATED_MODEL && RUN(PUT(code, MODEL)) == SIMULATED_MODEL);
    wait(&status);
    assert(RUN(code) == 0xa20f);
    printf("simulated processors: %d\n", WEXITSTATUS(status) + (RUN(later) == SIMULATED_MODEL));
    fflush(stdout);
}

// Times ever more work until the clock advances, and fails. `cost` stands for the host's speed.
static void calibrate(long cost, int rounds_max) {
    int rounds = 0;
    for (long took = 0; took < 200000000 && rounds < rounds_max; rounds++) {
        long start = __builtin_ia32_rdtsc();
        for (volatile long i = 0; i < cost << rounds; i++) {}
        took = __builtin_ia32_rdtsc() - start;
    }
    keep(rounds);
    exit(1);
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
    if (!strcmp(words[1], "generate")) generate(atoi(words[2]));
    if (!strcmp(words[1], "calibrate")) calibrate(atol(words[2]), atoi(words[3]));
    if (!strcmp(words[1], "without-traps")) run_without_traps(words + 2);
    if (!strcmp(words[1], "counter")) {
        unsigned processor;
        keep(__builtin_ia32_rdtsc());
        keep(__builtin_ia32_rdtscp(&processor));
    }
    pause();
}
