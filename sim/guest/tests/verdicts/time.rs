//! What the real kernel cannot show in a quick test: time limits of TCP, and faults of the clock.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::os::fd::AsRawFd as _;
use std::time::{Duration, Instant, SystemTime};

use serde::{Deserialize, Serialize};
use starling_guest::{Guests as _, Program, observe};
use starling_harness::{Faults, Sim};
use starling_world::{clock, machine, process, time};

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Seen {
    /// A case has ended after these seconds.
    Ended(String, u64),
    Started {
        monotonic_s: i64,
    },
}

fn read_clock(clock: i32) -> libc::timespec {
    let mut now = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the pointer is valid.
    unsafe { libc::clock_gettime(clock, &raw mut now) };
    now
}

/// Runs `case` on a thread, and tells how long it took.
fn timed(name: &'static str, case: impl FnOnce() + Send + 'static) {
    std::thread::spawn(move || {
        let start = Instant::now();
        case();
        observe(&Seen::Ended(name.to_owned(), start.elapsed().as_secs()));
    });
}

fn expect(sim: &mut Sim, name: &'static str, seconds: std::ops::RangeInclusive<u64>) {
    sim.sometimes(&format!("{name} takes {seconds:?} s"), move |seen: &[Seen]| {
        matches!(seen, [.., Seen::Ended(own, took)] if own == name && seconds.contains(took))
    });
}

/// The peer loses power after 6 s.
#[starling_harness::test(seeds = 1)]
fn tcp_gives_up_as_on_linux(sim: &mut Sim) {
    fn main() {
        use libc::{IPPROTO_TCP as TCP, SO_KEEPALIVE, SOL_SOCKET, TCP_KEEPCNT, TCP_KEEPIDLE};
        let probes = [
            (SOL_SOCKET, SO_KEEPALIVE, 1),
            (TCP, TCP_KEEPIDLE, 2),
            (TCP, libc::TCP_KEEPINTVL, 10),
            (TCP, TCP_KEEPCNT, 3),
        ];
        let limit = [(TCP, libc::TCP_USER_TIMEOUT, 40_000)];
        std::thread::sleep(Duration::from_secs(1));
        for (name, options, writes) in
            [("data", &[][..], true), ("user timeout", &limit, true), ("keepalive", &probes, false)]
        {
            let mut stream = TcpStream::connect("peer:9").unwrap();
            for (level, option, value) in options {
                // SAFETY: the pointer and the length are those of `value`.
                unsafe {
                    libc::setsockopt(
                        stream.as_raw_fd(),
                        *level,
                        *option,
                        (&raw const *value).cast(),
                        4,
                    )
                };
            }
            timed(name, move || {
                std::thread::sleep(Duration::from_secs(9));
                stream.write_all(&b"x"[..usize::from(writes)]).unwrap();
                assert_eq!(stream.read(&mut [0]).unwrap_err().kind(), ErrorKind::TimedOut);
            });
        }
        std::thread::sleep(Duration::from_secs(9));
        timed("connect", || {
            assert_eq!(TcpStream::connect("peer:9").unwrap_err().kind(), ErrorKind::TimedOut)
        });
        TcpListener::bind("0.0.0.0:9").unwrap().incoming().for_each(drop);
    }
    sim.program("guest", 1, |_| Program::call(main).without_preemption());
    sim.role("watch", 1, async |_| {
        let peer = machine::add("peer", [127, 9, 0, 1]);
        machine::start(peer, async || {
            let _listener = starling_world::net::TcpListener::bind("0.0.0.0:9").await;
            std::future::pending::<()>().await;
        });
        time::sleep(Duration::from_secs(6)).await;
        machine::power_loss(peer);
        std::future::pending::<()>().await;
    });
    sim.faults(Faults::none());
    sim.length(Duration::from_secs(950));
    expect(sim, "connect", 127..=127);
    expect(sim, "data", 933..=933);
    expect(sim, "user timeout", 49..=49);
    // The probe after 2 s is answered. The one after 12 s and the next two are not.
    expect(sim, "keepalive", 42..=42);
}

/// The wall clock steps forward by an hour after 5 s.
#[starling_harness::test(seeds = 1)]
fn absolute_waits_follow_the_clock(sim: &mut Sim) {
    fn main() {
        observe(&Seen::Started { monotonic_s: read_clock(libc::CLOCK_MONOTONIC).tv_sec });
        let before = SystemTime::now();
        for (name, clock) in [("wall", libc::CLOCK_REALTIME), ("monotonic", libc::CLOCK_MONOTONIC)]
        {
            timed(name, move || {
                let mut end = read_clock(clock);
                end.tv_sec += 12;
                // SAFETY: the pointer is valid.
                unsafe {
                    libc::clock_nanosleep(
                        clock,
                        libc::TIMER_ABSTIME,
                        &raw const end,
                        std::ptr::null_mut(),
                    )
                };
            });
        }
        std::thread::sleep(Duration::from_secs(15));
        assert!(before.elapsed().unwrap().as_secs() > 3_600);
    }
    let program = |_: &_| {
        let own = process::current().machine;
        starling_world::task::spawn(async move {
            time::sleep(Duration::from_millis(5_500)).await;
            clock::step(own, 3_600_000);
        });
        Program::call(main).without_preemption().may_exit()
    };
    sim.program("guest", 1, program);
    sim.faults(Faults::none());
    sim.length(Duration::from_secs(30));
    expect(sim, "wall", 5..=5);
    expect(sim, "monotonic", 12..=12);
    sim.sometimes("the monotonic clock goes on after a restart", |seen: &[Seen]| {
        matches!(seen, [Seen::Started { monotonic_s: first }, .., Seen::Started { monotonic_s }] if *monotonic_s >= first + 15)
    });
}
