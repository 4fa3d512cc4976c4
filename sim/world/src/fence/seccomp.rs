//! The fence as a seccomp filter of the run's thread. A call that it traps comes to a handler of
//! SIGSYS, which makes the call again with a mark that the filter lets pass, or refuses it.

use std::backtrace::Backtrace;
use std::ffi::{CStr, c_int, c_void};

use libc::{sock_filter, sock_fprog};

use super::{ESCAPE, IS_LIFTED};

/// In the sixth argument, which none of the trapped calls has.
pub(crate) const MARK: u32 = 0x5354_4152;

/// The trapped calls: number, name, and the index of the path.
const TRAPPED: [(i64, &str, Option<usize>); 25] = [
    (libc::SYS_socket, "socket", None),
    (libc::SYS_connect, "connect", None),
    (libc::SYS_open, "open", Some(0)),
    (libc::SYS_openat, "openat", Some(1)),
    (libc::SYS_openat2, "openat2", Some(1)),
    (libc::SYS_creat, "creat", Some(0)),
    (libc::SYS_stat, "stat", Some(0)),
    (libc::SYS_lstat, "lstat", Some(0)),
    (libc::SYS_statx, "statx", Some(1)),
    (libc::SYS_newfstatat, "newfstatat", Some(1)),
    (libc::SYS_mkdir, "mkdir", Some(0)),
    (libc::SYS_mkdirat, "mkdirat", Some(1)),
    (libc::SYS_rmdir, "rmdir", Some(0)),
    (libc::SYS_rename, "rename", Some(0)),
    (libc::SYS_renameat, "renameat", Some(1)),
    (libc::SYS_renameat2, "renameat2", Some(1)),
    (libc::SYS_unlink, "unlink", Some(0)),
    (libc::SYS_unlinkat, "unlinkat", Some(1)),
    (libc::SYS_link, "link", Some(1)),
    (libc::SYS_linkat, "linkat", Some(3)),
    (libc::SYS_symlink, "symlink", Some(1)),
    (libc::SYS_symlinkat, "symlinkat", Some(2)),
    (libc::SYS_truncate, "truncate", Some(0)),
    (libc::SYS_chmod, "chmod", Some(0)),
    (libc::SYS_io_uring_setup, "io_uring_setup", None),
];

/// These only fail. libc blocks all signals around them, so a trap would kill the process.
const REFUSED: [i64; 5] =
    [libc::SYS_clone, libc::SYS_clone3, libc::SYS_fork, libc::SYS_vfork, libc::SYS_execve];

/// What libc and the standard library read by themselves.
const SYSTEM_FILES: [&str; 5] = ["/proc/", "/sys/", "/usr/", "/lib/", "/etc/localtime"];

pub(super) fn install() {
    let step = |code: u32, k: u32, jf: u8| sock_filter { code: code as u16, jt: 0, jf, k };
    let load = |offset| step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, offset, 0);
    let end_if = |value: u32, action: u32| {
        [step(libc::BPF_JMP | libc::BPF_JEQ, value, 1), step(libc::BPF_RET, action, 0)]
    };
    let mut steps = vec![load(std::mem::offset_of!(libc::seccomp_data, args) as u32 + 5 * 8)];
    steps.extend(end_if(MARK, libc::SECCOMP_RET_ALLOW));
    steps.push(load(std::mem::offset_of!(libc::seccomp_data, nr) as u32));
    steps.extend(TRAPPED.iter().flat_map(|call| end_if(call.0 as u32, libc::SECCOMP_RET_TRAP)));
    let refusal = libc::SECCOMP_RET_ERRNO | libc::EPERM as u32;
    steps.extend(REFUSED.iter().flat_map(|number| end_if(*number as u32, refusal)));
    steps.push(step(libc::BPF_RET, libc::SECCOMP_RET_ALLOW, 0));
    let filter = sock_fprog { len: steps.len() as u16, filter: steps.as_mut_ptr() };
    // SAFETY: zeros are a valid `sigaction`, the handler has the signature of SA_SIGINFO, and the
    // kernel copies the filter during the call.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        action.sa_sigaction = trapped as *const () as usize;
        action.sa_flags = libc::SA_SIGINFO | libc::SA_NODEFER;
        libc::sigaction(libc::SIGSYS, &raw const action, std::ptr::null_mut());
        libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1u64, 0u64, 0u64, 0u64);
        libc::prctl(libc::PR_SET_SECCOMP, u64::from(libc::SECCOMP_MODE_FILTER), &raw const filter);
    }
}

/// The signal is synchronous, so this may do what the caller might. The one exception is malloc,
/// which reads system files while it holds a lock: that path allocates nothing.
extern "C" fn trapped(_: c_int, _: *mut libc::siginfo_t, context: *mut c_void) {
    // SAFETY: the kernel passes the context of the interrupted thread.
    let registers = unsafe { &mut (*context.cast::<libc::ucontext_t>()).uc_mcontext.gregs };
    let number = registers[libc::REG_RAX as usize];
    let arguments = [libc::REG_RDI, libc::REG_RSI, libc::REG_RDX, libc::REG_R10, libc::REG_R8];
    let arguments = arguments.map(|register| registers[register as usize]);
    let Some((_, name, path)) = TRAPPED.iter().find(|call| call.0 == number) else { return };
    let path = path.map(|index| arguments[index]).filter(|address| *address != 0);
    // SAFETY: the caller has passed this as a path.
    let path = path.map(|address| unsafe { CStr::from_ptr(address as *const _) });
    registers[libc::REG_RAX as usize] = if IS_LIFTED.get() || is_harmless(number, arguments, path) {
        let [a, b, c, d, e] = arguments;
        // SAFETY: it is the call that the interrupted code has made.
        match unsafe { libc::syscall(number, a, b, c, d, e, i64::from(MARK)) } {
            -1 => -i64::from(std::io::Error::last_os_error().raw_os_error().unwrap_or(libc::EIO)),
            result => result,
        }
    } else {
        let _ending = ESCAPE.try_with(|escape| {
            escape.get_or_init(|| {
                crate::world::note_unless_borrowed(starling_events::world::Escape.pack());
                let call =
                    path.map_or_else(|| (*name).to_owned(), |path| format!("{name} {path:?}"));
                (call, Backtrace::force_capture())
            });
        });
        -i64::from(libc::EPERM)
    };
}

/// True for a look at an open file or at a system file, and for what a panic reads to print its
/// backtrace.
fn is_harmless(number: i64, arguments: [i64; 5], path: Option<&CStr>) -> bool {
    let only_reads =
        |flags: i64| flags as c_int & (libc::O_ACCMODE | libc::O_CREAT | libc::O_TRUNC) == 0;
    let is_look = match number {
        libc::SYS_open => only_reads(arguments[1]),
        libc::SYS_openat => only_reads(arguments[2]),
        libc::SYS_stat | libc::SYS_lstat | libc::SYS_statx | libc::SYS_newfstatat => true,
        _ => false,
    };
    let path = path.map_or(&[][..], CStr::to_bytes);
    let is_system = SYSTEM_FILES.iter().any(|start| path.starts_with(start.as_bytes()));
    is_look && (path.is_empty() || is_system || std::thread::panicking())
}
