// Loops that end at once on Linux. The arguments are a case and its number.
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

static volatile int flag;

static long now(const char *clock) {
    struct timespec t;
    if (!strcmp(clock, "counter")) return __builtin_ia32_rdtsc();
    clock_gettime(strcmp(clock, "cpu") ? CLOCK_MONOTONIC : CLOCK_PROCESS_CPUTIME_ID, &t);
    return t.tv_sec * 1000000000 + t.tv_nsec;
}

static void *idle(void *unused) {
    pause();
    return unused;
}

int main(int count, char **words) {
    long number = atol(words[count - 1]);
    pthread_t other;
    pthread_create(&other, NULL, idle, NULL);
    if (!strcmp(words[1], "pause")) {
        while (number--) __builtin_ia32_pause();
    } else if (!strcmp(words[1], "watch")) {
        while (number-- && !flag) __builtin_ia32_pause();
    } else {
        // Times ever more work, until the clock shows so many nanoseconds.
        for (long work = 8, took = 0; took < number; work *= 2) {
            long start = now(words[1]);
            for (volatile long i = 0; i < work; i++) {}
            took = now(words[1]) - start;
        }
    }
}
