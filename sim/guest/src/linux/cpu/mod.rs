//! Runs guest code on the world's thread until it makes a system call. A port to another processor
//! replaces this folder, and the calls that only x86-64 has.
//!
//! While a guest runs, syscall user dispatch turns each system call into SIGSYS. The handler saves
//! the guest's registers and returns from [`Cpu::run`], not from the signal. Faults, single steps
//! and the timer take the same way. No Rust code runs on a guest's stack or thread-locals.
//!
//! A signal costs ten times the rest of a call. So a call site of a known shape is patched when it
//! first traps, and from then on jumps to `starling_guest_fast`.

mod decode;
mod emulation;
mod frame;
mod generated;
mod identity;
mod probe;
mod search;
mod stubs;
mod vdso;

use std::arch::{global_asm, naked_asm};
use std::cell::Cell;
use std::ffi::{c_int, c_void};
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::mem::offset_of;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use libc::{
    REG_R8, REG_R9, REG_R10, REG_RAX, REG_RBP, REG_RDI, REG_RDX, REG_RIP, REG_RSI, REG_RSP,
};
use starling_harness::host::launch::is_emulated;
use starling_world::sync::lock;
use starling_world::system;

use crate::linux::memory::Memory;

pub(crate) use decode::{Access, Kind};
pub(crate) use frame::Frame;
pub(crate) use generated::{CodeSearch, note_generated_code};
pub(crate) use identity::hardware_capabilities;
pub use probe::host_probe;
pub(crate) use search::disarm;
pub(crate) use stubs::STUBS_BYTES;
pub(crate) use vdso::vdso;

/// `e_machine` of the executables that can run.
pub(crate) const MACHINE: u16 = libc::EM_X86_64;
pub(crate) const NAME: &str = "x86_64";

/// The DWARF numbers of the stack pointer and the frame pointer.
pub(crate) const DWARF_POINTERS: [u16; 2] = [7, 6];

const TICK: Duration = Duration::from_millis(5);
const SIGNALS: [c_int; 7] = [
    libc::SIGSYS,
    libc::SIGSEGV,
    libc::SIGBUS,
    libc::SIGILL,
    libc::SIGFPE,
    libc::SIGTRAP,
    libc::SIGVTALRM,
];
const SIGNAL_STACK_BYTES: usize = 1 << 20;

/// The x87, SSE, AVX and AVX-512 registers: their bits and their size for `xsave`.
const VECTOR_BITS: u32 = 0xe7;
const VECTOR_BYTES: usize = 2_688;
const DEFAULT_MXCSR: u32 = 0x1f80;
const SYSCALL: [u8; 2] = [0x0f, 0x05];
const TRAP_FLAG: u64 = 0x100;
/// The flags that a program may change: carry, parity, adjust, zero, sign, direction, overflow.
const USER_FLAGS: u64 = 0xcd5;
/// A program flips this flag to learn that there is `cpuid`.
const ID_FLAG: u64 = 1 << 21;
const SET_SYSCALL_USER_DISPATCH: c_int = 59;

/// The registers of a guest thread.
#[derive(Clone)]
#[repr(C, align(64))]
pub(crate) struct Context {
    vectors: [u8; VECTOR_BYTES],
    /// In the order of the kernel's `gregs`.
    pub(crate) registers: [u64; 18],
    pub(crate) thread_pointer: u64,
}

/// Why a guest stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    /// It makes a system call. `true`: that took a signal.
    Call(bool),
    /// An instruction has failed.
    Fault(Fault),
    /// It has run one instruction.
    Step,
    /// The timer has interrupted it.
    Tick,
}

/// How far a guest may run.
#[derive(Clone, Copy)]
pub(crate) enum Pace {
    Step,
    /// Until the timer has found it running this often.
    Ticks(u64),
}

/// The signal for an instruction, with `si_code` and `si_addr`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Fault {
    pub(crate) signal: c_int,
    pub(crate) code: c_int,
    pub(crate) address: u64,
}

/// What the assembly shares with Rust. Only the thread that holds the [`Cpu`] uses it.
#[repr(C)]
struct Shared {
    /// The kernel reads its first byte at each system call. 1: a guest runs.
    in_guest: u64,
    context: *mut Context,
    host_stack: u64,
    host_thread_pointer: u64,
    target: u64,
    ticks_left: u64,
    fault_address: u64,
    fault_code: c_int,
    mxcsr: u32,
}

// SAFETY: zeros are valid for numbers and for a raw pointer.
static mut SHARED: Shared = Shared { mxcsr: DEFAULT_MXCSR, ..unsafe { std::mem::zeroed() } };
/// The handler of SIGSYS from before, which is the fence's.
static FENCE: AtomicUsize = AtomicUsize::new(0);
/// True while `rdtsc` faults, and `cpuid` if the host can do that.
static TRAPS: AtomicBool = AtomicBool::new(false);
static CAN_TRAP_CPUID: AtomicBool = AtomicBool::new(false);
static CAN_TRAP_COUNTER: AtomicBool = AtomicBool::new(true);

global_asm!(
    ".macro STARLING_SAVE name, index; mov [r11 + {registers} + 8 * \\index], \\name; .endm",
    ".macro STARLING_LOAD name, index; mov \\name, [r11 + {registers} + 8 * \\index]; .endm",
    ".macro STARLING_EACH do",
    "\\do r8, 0; \\do r9, 1; \\do r10, 2; \\do r12, 4; \\do r13, 5; \\do r14, 6; \\do r15, 7",
    "\\do rdi, 8; \\do rsi, 9; \\do rbp, 10; \\do rbx, 11; \\do rdx, 12; \\do rax, 13",
    "\\do rcx, 14",
    ".endm",
    ".pushsection .text",
    ".globl starling_guest_enter, starling_guest_fast, starling_guest_signal",
    ".globl starling_guest_restore",
    // Loads the context. Returns when the guest stops, with the signal or 0.
    "starling_guest_enter:",
    "push rbp; push rbx; push r12; push r13; push r14; push r15",
    "mov [rip + {shared} + {host_stack}], rsp",
    "rdfsbase rax; mov [rip + {shared} + {host_pointer}], rax",
    "mov r11, [rip + {shared} + {context}]",
    "mov eax, {vector_bits}; xor edx, edx; xrstor64 [r11]",
    "mov rax, [r11 + {pointer}]; wrfsbase rax",
    "test qword ptr [r11 + {registers} + 8 * 17], {trap_flag}; jz 5f",
    // After `iretq` the trap flag acts on the guest's first instruction, not on one of these.
    "mov eax, ss; push rax; STARLING_LOAD rax, 15; push rax; STARLING_LOAD rax, 17; push rax",
    "mov eax, cs; push rax; STARLING_LOAD rax, 16; push rax",
    "mov byte ptr [rip + {shared}], 1",
    "STARLING_EACH STARLING_LOAD; STARLING_LOAD r11, 3; iretq",
    "5:",
    "STARLING_LOAD rax, 16; mov [rip + {shared} + {target}], rax",
    "push qword ptr [r11 + {registers} + 8 * 17]; popfq",
    "mov byte ptr [rip + {shared}], 1",
    "STARLING_EACH STARLING_LOAD; STARLING_LOAD rsp, 15; STARLING_LOAD r11, 3",
    "jmp qword ptr [rip + {shared} + {target}]",
    // A patched call. As after `syscall`, rcx has the address to go on at, and r11 is free.
    "starling_guest_fast:",
    "mov r11, [rip + {shared} + {context}]",
    "STARLING_EACH STARLING_SAVE; STARLING_SAVE rsp, 15; STARLING_SAVE rcx, 16",
    "mov rsp, [rip + {shared} + {host_stack}]",
    "pushfq; pop qword ptr [r11 + {registers} + 8 * 17]",
    "mov eax, {vector_bits}; xor edx, edx; xsave64 [r11]",
    "ldmxcsr [rip + {shared} + {mxcsr}]",
    "xor eax, eax",
    "2:",
    "mov byte ptr [rip + {shared}], 0",
    "mov rcx, [rip + {shared} + {host_pointer}]; wrfsbase rcx",
    "mov rsp, [rip + {shared} + {host_stack}]",
    "pop r15; pop r14; pop r13; pop r12; pop rbx; pop rbp; ret",
    // The handler of all signals, on the signal stack.
    "starling_guest_signal:",
    "cmp edi, {tick}; jne 3f",
    "cmp byte ptr [rip + {shared}], 0; je 4f",
    // A tick in the middle of this assembly does not count.
    "mov rax, [rdx + {signal_registers} + 8 * 16]",
    "lea rcx, [rip + starling_guest_enter]; cmp rax, rcx; jb 6f",
    "lea rcx, [rip + 7f]; cmp rax, rcx; jb 4f",
    "6:",
    "dec qword ptr [rip + {shared} + {ticks_left}]; jnz 4f",
    "3:",
    "cmp byte ptr [rip + {shared}], 0; je {host_signal}",
    "mov eax, edi",
    "mov rcx, [rsi + 16]; mov [rip + {shared} + {fault_address}], rcx",
    "mov ecx, [rsi + 8]; mov [rip + {shared} + {fault_code}], ecx",
    "mov rdi, [rip + {shared} + {context}]",
    "mov rsi, [rdx + {signal_vectors}]; mov ecx, {vector_bytes}; rep movsb",
    "lea rsi, [rdx + {signal_registers}]; mov ecx, 8 * 18; rep movsb",
    "jmp 2b",
    "4: ret",
    // The one system call that reaches the kernel while a guest runs.
    "starling_guest_restore:",
    "mov rax, 15; syscall; ud2",
    "7:",
    ".popsection",
    shared = sym SHARED,
    host_signal = sym host_signal,
    context = const offset_of!(Shared, context),
    host_stack = const offset_of!(Shared, host_stack),
    host_pointer = const offset_of!(Shared, host_thread_pointer),
    target = const offset_of!(Shared, target),
    ticks_left = const offset_of!(Shared, ticks_left),
    fault_address = const offset_of!(Shared, fault_address),
    fault_code = const offset_of!(Shared, fault_code),
    mxcsr = const offset_of!(Shared, mxcsr),
    registers = const offset_of!(Context, registers),
    pointer = const offset_of!(Context, thread_pointer),
    signal_registers = const offset_of!(libc::ucontext_t, uc_mcontext.gregs),
    signal_vectors = const offset_of!(libc::ucontext_t, uc_mcontext.fpregs),
    vector_bits = const VECTOR_BITS,
    vector_bytes = const VECTOR_BYTES,
    trap_flag = const TRAP_FLAG,
    tick = const libc::SIGVTALRM,
);

unsafe extern "C" {
    fn starling_guest_enter() -> c_int;
    fn starling_guest_fast();
    fn starling_guest_signal();
    fn starling_guest_restore();
    fn __libc_start_main();
}

/// What has a `main` for [`start`].
pub(crate) trait Main {
    extern "C" fn main() -> c_int;
}

/// The entry point of a guest that is a function: `_start`, with another `main`.
#[unsafe(naked)]
pub(crate) extern "C" fn start<M: Main>() {
    naked_asm!(
        "xor ebp, ebp; mov r9, rdx; pop rsi; mov rdx, rsp; and rsp, -16; push rax; push rsp",
        "xor r8d, r8d; xor ecx, ecx; lea rdi, [rip + {main}]",
        "call qword ptr [rip + {libc_start}@GOTPCREL]; ud2",
        main = sym M::main,
        libc_start = sym __libc_start_main,
    )
}

/// Handles a signal that the simulator's own code has caused.
extern "C" fn host_signal(signal: c_int, info: *mut libc::siginfo_t, context: *mut c_void) {
    type Handler = extern "C" fn(c_int, *mut libc::siginfo_t, *mut c_void);
    let fence = FENCE.load(Ordering::Relaxed);
    // SAFETY: above SIG_IGN, `fence` is a handler that was installed with SA_SIGINFO. The other
    // calls take no pointers.
    unsafe {
        if signal == libc::SIGSYS && fence > libc::SIG_IGN {
            std::mem::transmute::<usize, Handler>(fence)(signal, info, context);
        } else if signal == libc::SIGSEGV && TRAPS.load(Ordering::Relaxed) {
            // It may have been `rdtsc` or `cpuid`. If not, it faults again.
            set_traps(false);
        } else {
            libc::signal(signal, libc::SIG_DFL);
            libc::raise(signal);
        }
    }
}

/// Makes `rdtsc` and `cpuid` fault on this thread, or not. Notes which of them can.
fn set_traps(are_on: bool) {
    const ARCH_SET_CPUID: u64 = 0x1012;
    TRAPS.store(are_on, Ordering::Relaxed);
    let counter = if are_on { libc::PR_TSC_SIGSEGV } else { libc::PR_TSC_ENABLE };
    // SAFETY: the calls take no pointers, and `host_signal` handles the faults of our own code.
    let (has_counter, has_cpuid) = unsafe {
        (
            libc::prctl(libc::PR_SET_TSC, counter as u64) == 0,
            libc::syscall(libc::SYS_arch_prctl, ARCH_SET_CPUID, u64::from(!are_on)) == 0,
        )
    };
    if are_on {
        CAN_TRAP_COUNTER.store(has_counter, Ordering::Relaxed);
        CAN_TRAP_CPUID.store(has_cpuid, Ordering::Relaxed);
    }
}

/// False if `rdtsc` needs a patch to fault.
fn can_trap_counter() -> bool {
    CAN_TRAP_COUNTER.load(Ordering::Relaxed)
}

/// Turns the calls through the vsyscall page into SIGSYS, which syscall user dispatch does not.
fn trap_vsyscalls() {
    let step = |code: u32, k: u32, jf: u8| libc::sock_filter { code: code as u16, jt: 0, jf, k };
    let high_half = offset_of!(libc::seccomp_data, instruction_pointer) as u32 + 4;
    let mut steps = [
        step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, high_half, 0),
        step(libc::BPF_JMP | libc::BPF_JEQ, u32::MAX, 1),
        step(libc::BPF_RET, libc::SECCOMP_RET_TRAP, 0),
        step(libc::BPF_RET, libc::SECCOMP_RET_ALLOW, 0),
    ];
    let filter = libc::sock_fprog { len: steps.len() as u16, filter: steps.as_mut_ptr() };
    // SAFETY: the kernel copies the filter during the call. It ends with this thread.
    let is_set = unsafe {
        libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1u64, 0u64, 0u64, 0u64);
        let mode = u64::from(libc::SECCOMP_MODE_FILTER);
        libc::prctl(libc::PR_SET_SECCOMP, mode, &raw const filter) == 0
    };
    if !is_set {
        system::count("leaked_vsyscall");
    }
}

/// The real processor time of this thread. Under an emulator it is about the time that the same
/// work would take without one, so that a guest meets no limit sooner.
pub(crate) fn time() -> Duration {
    let mut time = [0u64; 2];
    // SAFETY: the kernel writes a `timespec`. libc's function would give the simulated time.
    unsafe {
        libc::syscall(libc::SYS_clock_gettime, libc::CLOCK_THREAD_CPUTIME_ID, time.as_mut_ptr())
    };
    Duration::new(time[0], time[1] as u32) / slowdown()
}

/// About how many times longer than usual this host takes for the same work.
fn slowdown() -> u32 {
    if is_emulated() { 10 } else { 1 }
}

/// The ticks that last at least `time`.
pub(crate) fn ticks(time: Duration) -> u64 {
    time.as_millis() as u64 / TICK.as_millis() as u64 + 2
}

/// The kernel's `sigaction`: handler, flags, restorer, mask.
type Action = [usize; 4];

thread_local! {
    /// A run has its own thread, whose end undoes the set-up.
    static CURRENT: Result<Cpu, String> = Cpu::new();
}

/// The right to run guests on this thread.
pub(crate) struct Cpu {
    actions: [Action; SIGNALS.len()],
    signal_stack: (libc::stack_t, Vec<u8>),
    timer: Cell<Option<libc::timer_t>>,
    _only: MutexGuard<'static, ()>,
}

impl Cpu {
    /// Sets this thread up, unless it is. The error says what the system lacks.
    pub(crate) fn prepare() -> Result<(), String> {
        CURRENT.with(|cpu| cpu.as_ref().map(drop).map_err(Clone::clone))
    }

    fn new() -> Result<Self, String> {
        static ONLY: Mutex<()> = Mutex::new(());
        const HAS_FSGSBASE: u64 = 2;
        const SA_RESTORER: usize = 0x0400_0000;
        let _only = lock(&ONLY);
        // SAFETY: it only reads a number.
        let capabilities = unsafe { libc::getauxval(libc::AT_HWCAP2) };
        // qemu-user has these instructions, but does not announce them.
        let has_fsgsbase = capabilities & HAS_FSGSBASE != 0 || is_emulated();
        if !has_fsgsbase || !is_x86_feature_detected!("xsave") {
            return Err("guests need a processor and a kernel with FSGSBASE and XSAVE".to_owned());
        }
        // The handler copies a whole `xsave` area, which may reach beyond a smaller one.
        let mut bytes = vec![0u8; SIGNAL_STACK_BYTES + VECTOR_BYTES];
        let (ss_sp, ss_size) = (bytes.as_mut_ptr().cast(), SIGNAL_STACK_BYTES);
        let stack = libc::stack_t { ss_sp, ss_flags: 0, ss_size };
        let restore = starling_guest_restore as *const () as usize;
        let flags = libc::SA_SIGINFO | libc::SA_NODEFER | libc::SA_ONSTACK | libc::SA_RESTART;
        let action =
            [starling_guest_signal as *const () as usize, flags as usize | SA_RESTORER, restore, 0];
        let actions = SIGNALS.map(|signal| set_action(signal, &action));
        FENCE.store(actions[0][0], Ordering::Relaxed);
        let mut cpu = Self { actions, signal_stack: (stack, bytes), timer: Cell::new(None), _only };
        // SAFETY: the signal stack, which the kernel keeps, lives until `drop` takes it back.
        unsafe { libc::sigaltstack(&raw const stack, &raw mut cpu.signal_stack.0) };
        if let Err(error) = cpu.arm() {
            let oldest = if is_emulated() { "qemu-user 11.1" } else { "Linux 5.11" };
            return Err(format!(
                "guests need {oldest} or later, for syscall user dispatch: {error}. \
                 Read sim/docs/install.md#other-platforms in the manual"
            ));
        }
        starling_world::branch::set_hook(|| {
            Ok(Box::new(|| Self::rearm().and_then(|()| super::memory::branch::unshare())))
        });
        trap_vsyscalls();
        set_traps(true);
        if !identity::is_whole() {
            system::count("leaked_cpuid");
        }
        Ok(cpu)
    }

    /// Sets up again what the child of a `fork` does not inherit.
    fn rearm() -> std::io::Result<()> {
        CURRENT.with(|cpu| cpu.as_ref().map_or(Ok(()), Self::arm))
    }

    /// Starts the ticks, and switches syscall user dispatch on.
    fn arm(&self) -> std::io::Result<()> {
        let restore = starling_guest_restore as *const () as usize;
        let tick = libc::timespec { tv_sec: 0, tv_nsec: (TICK * slowdown()).as_nanos() as i64 };
        // SAFETY: all pointers are valid for the calls. The selector, which the kernel keeps, is
        // static.
        let is_ready = unsafe {
            let (mut event, mut timer): (libc::sigevent, _) =
                (std::mem::zeroed(), std::mem::zeroed());
            (event.sigev_notify, event.sigev_signo) = (libc::SIGEV_THREAD_ID, libc::SIGVTALRM);
            event.sigev_notify_thread_id = libc::gettid();
            if libc::timer_create(libc::CLOCK_THREAD_CPUTIME_ID, &raw mut event, &raw mut timer)
                == 0
            {
                self.timer.set(Some(timer));
                let every = libc::itimerspec { it_interval: tick, it_value: tick };
                libc::timer_settime(timer, 0, &raw const every, std::ptr::null_mut());
            }
            libc::prctl(SET_SYSCALL_USER_DISPATCH, 1u64, restore, 11u64, &raw const SHARED) == 0
        };
        if is_ready { Ok(()) } else { Err(std::io::Error::last_os_error()) }
    }

    /// Runs the thread until it stops. Nothing in its registers tells at which pace it has run.
    pub(crate) fn run(context: &mut Context, pace: Pace) -> Stop {
        assert!(CURRENT.with(Result::is_ok), "the thread is set up");
        if !TRAPS.load(Ordering::Relaxed) {
            set_traps(true);
        }
        let (flag, ticks) = match pace {
            Pace::Step => (TRAP_FLAG, u64::MAX),
            Pace::Ticks(ticks) => (0, ticks),
        };
        context.set(libc::REG_EFL, context.get(libc::REG_EFL) | flag);
        // SAFETY: this thread holds the lock of `SHARED`. The assembly keeps all that the C calling
        // convention demands. Guest code is trusted to touch only its own memory.
        let (signal, code, address) = unsafe {
            (SHARED.context, SHARED.ticks_left) = (&raw mut *context, ticks);
            (starling_guest_enter(), SHARED.fault_code, SHARED.fault_address)
        };
        context.set(libc::REG_EFL, context.get(libc::REG_EFL) & (USER_FLAGS | ID_FLAG));
        let has_trapped = match signal {
            0 | libc::SIGSYS => signal != 0,
            libc::SIGVTALRM => return Stop::Tick,
            libc::SIGTRAP if is_step(code) => {
                if context.get(REG_RIP) != starling_guest_fast as *const () as u64 {
                    return Stop::Step;
                }
                context.set(REG_RIP, context.get(libc::REG_RCX));
                false
            }
            _ => return Stop::Fault(Fault { signal, code, address }),
        };
        context.set(libc::REG_R11, 0);
        Stop::Call(has_trapped)
    }
}

/// True for the `si_code` of a single step.
fn is_step(code: c_int) -> bool {
    code == libc::TRAP_TRACE || code == libc::TRAP_BRKPT && is_emulated()
}

impl Drop for Cpu {
    fn drop(&mut self) {
        // SAFETY: these undo what `new` did, with the values from before.
        unsafe {
            libc::prctl(SET_SYSCALL_USER_DISPATCH, 0u64, 0u64, 0u64, 0u64);
            if let Some(timer) = self.timer.take() {
                libc::timer_delete(timer);
            }
            libc::sigaltstack(&raw const self.signal_stack.0, std::ptr::null_mut());
        }
        set_traps(false);
        for (signal, action) in SIGNALS.into_iter().zip(&self.actions) {
            set_action(signal, action);
        }
    }
}

/// Returns the action from before. libc's function would replace the restorer.
fn set_action(signal: c_int, action: &Action) -> Action {
    let mut before = [0; 4];
    // SAFETY: both pointers are valid, and `action` is ours or was the process's own.
    unsafe {
        libc::syscall(libc::SYS_rt_sigaction, signal, action.as_ptr(), before.as_mut_ptr(), 8u64)
    };
    before
}

/// Those of [`VECTOR_BITS`] that this processor has.
fn vector_bits() -> u64 {
    static BITS: std::sync::OnceLock<u64> = std::sync::OnceLock::new();
    // SAFETY: no guest runs on a processor without XSAVE.
    *BITS.get_or_init(|| unsafe { std::arch::x86_64::_xgetbv(0) } & u64::from(VECTOR_BITS))
}

impl Context {
    /// The first thread of a process.
    pub(crate) fn new(entry: u64, stack: u64) -> Box<Self> {
        let (vectors, registers) = ([0; VECTOR_BYTES], [0; 18]);
        let mut context = Box::new(Self { vectors, registers, thread_pointer: 0 });
        context.reset_vectors();
        context.set(REG_RIP, entry);
        context.set_stack(stack);
        context
    }

    fn get(&self, register: c_int) -> u64 {
        self.registers[register as usize]
    }

    fn set(&mut self, register: c_int, value: u64) {
        self.registers[register as usize] = value;
    }

    /// The number and the arguments of the call at which it stopped.
    pub(crate) fn call(&self) -> (u64, [u64; 6]) {
        let get = |register| self.get(register);
        (
            get(REG_RAX),
            [get(REG_RDI), get(REG_RSI), get(REG_RDX), get(REG_R10), get(REG_R8), get(REG_R9)],
        )
    }

    pub(crate) fn set_result(&mut self, result: u64) {
        self.set(REG_RAX, result);
    }

    /// False after a call through the vsyscall page, which cannot be repeated.
    pub(crate) fn follows_call(&self, memory: &Memory) -> bool {
        memory.read(self.get(REG_RIP).wrapping_sub(SYSCALL.len() as u64)) == Ok(SYSCALL)
    }

    /// Makes the thread repeat the call `number`, at which it stopped.
    pub(crate) fn repeat(&mut self, number: u64) {
        self.set(REG_RAX, number);
        self.set(REG_RIP, self.get(REG_RIP) - SYSCALL.len() as u64);
    }

    pub(crate) fn set_stack(&mut self, stack: u64) {
        self.set(REG_RSP, stack);
    }

    /// The instruction pointer, the stack pointer and the frame pointer.
    pub(crate) fn pointers(&self) -> [u64; 3] {
        [self.get(REG_RIP), self.get(REG_RSP), self.get(REG_RBP)]
    }

    /// A hash of the registers, without the flags, and of `more`.
    pub(crate) fn hash_with(&self, more: &impl Hash) -> u64 {
        let mut hasher = DefaultHasher::new();
        (&self.registers[..libc::REG_EFL as usize], &self.plain_vectors()[..832], more)
            .hash(&mut hasher);
        hasher.finish()
    }
}
