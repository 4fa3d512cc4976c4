//! The `starling` binary: see [`starling::cli`].

use std::process::ExitCode;

/// A node allocates and frees buffers of many sizes. Under PUTs, glibc's allocator takes a fifth of
/// the processor time (perf). In one run mimalloc gave a fifth more PUTs when it was preloaded.
/// Linked in, the gain was within the spread of the measurements, so measure before you rely on it.
#[cfg(not(madsim))]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Makes the allocator return free memory to the kernel after 10 ms instead of a second, unless
/// `MIMALLOC_PURGE_DELAY` is set. Under heavy writes a node frees a few hundred MB a second, all of
/// which stayed resident: 460 MB at most instead of 280 while two million keys were written, at the
/// same speed.
#[cfg(not(madsim))]
fn return_free_memory_soon() {
    // SAFETY: the function only requires that no other thread runs yet. It ignores unknown options.
    unsafe { libmimalloc_sys::mi_option_set_default(libmimalloc_sys::mi_option_purge_delay, 10) };
}

/// Turns huge pages off for this process and its children. The allocator asks for them, and the
/// kernel clears 2 MiB at the first access to one. In a virtual machine that took 5 to 7 ms, and
/// all requests waited (perf). While a lost disk was refilled, clients' p99 was twice the usual one
/// with huge pages, and 1.3 to 1.5 times without. Throughput was the same.
#[cfg(all(not(madsim), target_os = "linux"))]
fn without_huge_pages() {
    // Fails on kernels without huge pages, which is fine.
    let _result = rustix::thread::disable_transparent_huge_pages(true);
}

/// Makes glibc look up names in `/etc/hosts`, then ask the name servers of `/etc/resolv.conf`. Only
/// for a statically linked program. It has the code for these two, and would load the libraries
/// that `/etc/nsswitch.conf` names for others. They do not exist in an empty image, and may crash a
/// program that was linked with another glibc.
#[cfg(all(not(madsim), target_env = "gnu", target_feature = "crt-static"))]
fn look_up_names_without_libraries() {
    unsafe extern "C" {
        fn __nss_configure_lookup(
            database: *const std::ffi::c_char,
            services: *const std::ffi::c_char,
        ) -> std::ffi::c_int;
    }
    // SAFETY: both texts end with a zero byte and live as long as the program. No other thread
    // looks up names yet.
    let failed = unsafe { __nss_configure_lookup(c"hosts".as_ptr(), c"files dns".as_ptr()) };
    assert_eq!(failed, 0, "glibc knows these two services");
}

#[cfg(not(madsim))]
fn main() -> ExitCode {
    return_free_memory_soon();
    #[cfg(all(target_env = "gnu", target_feature = "crt-static"))]
    look_up_names_without_libraries();
    #[cfg(target_os = "linux")]
    without_huge_pages();
    starling::cli::main()
}

#[cfg(madsim)]
fn main() -> ExitCode {
    eprintln!(
        "this program was built for simulation and cannot serve: build it without --cfg madsim \
         (cargo node …), or run the simulator (cargo sim …)"
    );
    ExitCode::FAILURE
}
