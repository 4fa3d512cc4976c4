/* Frozen: prints the file `greeting` and fails. It has no libc, so its bundle is small:
 *
 *     cc -Os -s -static -nostdlib -o app app.c
 */

enum { READ = 0, WRITE = 1, OPEN = 2, EXIT_GROUP = 231 };

static long call(long number, long first, long second, long third) {
    __asm__ volatile("syscall" : "+a"(number) : "D"(first), "S"(second), "d"(third)
                     : "rcx", "r11", "memory");
    return number;
}

void _start(void) {
    static char text[64];
    long file = call(OPEN, (long)"greeting", 0, 0);
    call(WRITE, 2, (long)text, call(READ, file, (long)text, sizeof text));
    call(EXIT_GROUP, 7, 0, 0);
}
