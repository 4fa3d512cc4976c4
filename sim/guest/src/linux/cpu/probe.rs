//! A guest that uses all in which hosts are known to differ, and stores the results.
//!
//! It is a whole executable in assembly. So it needs no file of the host, and no compiler changes
//! its run.

use std::arch::global_asm;

const BYTES: usize = 2_048;

global_asm!(
    ".pushsection .rodata",
    ".globl STARLING_GUEST_PROBE",
    "STARLING_GUEST_PROBE:",
    "2:",
    // The ELF header, and one segment with the whole file.
    ".byte 0x7f, 0x45, 0x4c, 0x46, 2, 1, 1; .zero 9; .short 3, 62; .long 1",
    ".quad 3f - 2b, 64, 0; .long 0; .short 64, 56, 1, 0, 0, 0",
    ".long 1, 5; .quad 0, 0, 0, {bytes}, {bytes}, 4096",
    "7: .asciz \"results\"",
    // Without unwind tables, instructions are patched only within a long stretch of code.
    ".fill 400, 1, 0x90",
    "3:",
    // Memory for the results, where Go asks for its heap.
    "mov rdi, 0xc000000000; mov edx, 3; call 6f; mov r15, rax; mov [r15], rax",
    // The processor, its clock and its random numbers.
    "mov eax, 1; cpuid; mov [r15 + 8], eax; mov [r15 + 12], ecx",
    "mov eax, 7; xor ecx, ecx; cpuid; mov [r15 + 16], ebx",
    "rdtsc; mov [r15 + 20], eax; rdrand eax; mov [r15 + 24], eax",
    // Generated code: cpuid; ret.
    "xor edi, edi; mov edx, 7; call 6f; mov rsi, rax; mov dword ptr [rsi], 0xc3a20f",
    "mov eax, 1; call rsi; mov [r15 + 28], eax",
    // The store of a forked child must not reach the parent.
    "mov eax, {fork}; syscall; test eax, eax; jnz 4f",
    "inc qword ptr [r15]; xor edi, edi; mov eax, {exit}; syscall",
    "4: mov edi, eax; xor esi, esi; xor edx, edx; xor r10d, r10d; mov eax, {wait}; syscall",
    // Two threads race for a counter. Single steps decide where they are preempted.
    "mov edi, {thread}; lea rsi, [r15 + 0x10000]; mov eax, {clone}; syscall",
    "mov r12d, 8",
    "4: mov eax, {yield_now}; syscall; mov r13d, 20",
    "5: mov rsi, r15; lea rdi, [r15 + 40]; mov ecx, 3; rep movsb",
    "inc qword ptr [r15 + 32]; dec r13d; jnz 5b; dec r12d; jnz 4b",
    "lea rdi, [rip + 7b]; mov esi, 0x1a4; mov eax, {create}; syscall",
    "mov edi, eax; mov rsi, r15; mov edx, 48; mov eax, {write}; syscall",
    "4: mov eax, {pause}; syscall; jmp 4b",
    // Maps 64 KiB near rdi, with the protection in edx.
    "6: mov esi, 0x10000; mov r10d, {private}; mov r8, -1; xor r9d, r9d",
    "mov eax, {map}; syscall; ret",
    ".org 2b + {bytes}, 0x90",
    ".popsection",
    bytes = const BYTES,
    thread = const libc::CLONE_VM | libc::CLONE_FS | libc::CLONE_FILES | libc::CLONE_SIGHAND
        | libc::CLONE_THREAD,
    private = const libc::MAP_PRIVATE | libc::MAP_ANONYMOUS,
    clone = const libc::SYS_clone,
    create = const libc::SYS_creat,
    exit = const libc::SYS_exit_group,
    fork = const libc::SYS_fork,
    map = const libc::SYS_mmap,
    pause = const libc::SYS_pause,
    wait = const libc::SYS_wait4,
    write = const libc::SYS_write,
    yield_now = const libc::SYS_sched_yield,
);

// SAFETY: the assembly defines exactly so many bytes, which never change.
unsafe extern "C" {
    safe static STARLING_GUEST_PROBE: [u8; BYTES];
}

/// The executable of a guest whose run shows whether this host replays the runs of others.
pub fn host_probe() -> &'static [u8] {
    &STARLING_GUEST_PROBE
}
