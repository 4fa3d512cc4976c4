//! Tests of processes: crashes, pauses, clocks, restarts.

use std::time::Duration;

use crate::common::{Notes, exited, ms, now_ms, two, world};
use rand::Rng as _;
use starling_world::net::{TcpListener, TcpStream, UdpSocket};
use starling_world::{clock, event, machine, process, rng, signal, task, time, trace};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Uses the world when it is dropped.
struct LateDestructor {
    stream: Option<TcpStream>,
    notes: Notes,
}

impl Drop for LateDestructor {
    fn drop(&mut self) {
        let own = process::current().machine.number();
        self.notes.add(format!("destructor of machine {own} ran"));
        event::note("late_event", 0, 0);
        drop(task::spawn(async { event::note("late_event", 0, 0) }));
        drop(self.stream.take());
    }
}

#[test]
fn destructors_of_a_dead_process_have_no_effect() {
    for paused in [false, true] {
        let notes = Notes::default();
        let inside = notes.clone();
        let peer = notes.clone();
        let finished = world(1, async move {
            let (a, b) = two();
            machine::start(b, || async move {
                let listener = TcpListener::bind("0.0.0.0:80").await.unwrap();
                let (mut stream, _) = listener.accept().await.unwrap();
                let silence = time::timeout(Duration::from_secs(5), stream.read(&mut [0; 8])).await;
                peer.add(format!("peer: {}", silence.unwrap_err()));
            });
            machine::start(a, || async move {
                ms(1).await;
                let stream = TcpStream::connect("b:80").await.unwrap();
                let _late = LateDestructor { stream: Some(stream), notes: inside };
                std::future::pending::<()>().await;
            });
            ms(1_000).await;
            if paused {
                machine::pause(a);
                // A task of a paused process that becomes ready waits in madsim's list.
                ms(10).await;
            }
            machine::power_loss(a);
            ms(10).await;
            exited(&[b]).await;
        });
        let expected = ["destructor of machine 1 ran", "peer: deadline passed"];
        assert_eq!(notes.all(), expected, "paused: {paused}");
        assert_eq!(finished.trace.count("late_event"), 0, "paused: {paused}");
    }
}

#[test]
fn paused_task_is_dropped_in_its_own_process() {
    let notes = Notes::default();
    let inside = notes.clone();
    world(1, async move {
        let (a, _) = two();
        machine::start(a, || async move {
            let _late = LateDestructor { stream: None, notes: inside };
            ms(500).await;
        });
        ms(100).await;
        machine::pause(a);
        ms(1_000).await;
        machine::kill_process(a);
        ms(1).await;
    });
    assert_eq!(notes.all(), ["destructor of machine 1 ran"]);
}

#[test]
fn process_killed_at_an_event_does_nothing_more() {
    let notes = Notes::default();
    let receiver = notes.clone();
    let finished = world(1, async move {
        let (a, b) = two();
        machine::start(b, || async move {
            let socket = UdpSocket::bind("0.0.0.0:80").await.unwrap();
            loop {
                let (len, _) = socket.recv_from(&mut [0; 8]).await.unwrap();
                receiver.add(format!("{len} bytes"));
            }
        });
        trace::on(a, "about_to_send", 3, move || machine::kill_process(a));
        machine::start(a, || async {
            let socket = UdpSocket::bind("0.0.0.0:80").await.unwrap();
            for n in 1..=5 {
                event::note("about_to_send", 0, 0);
                socket
                    .send_to(&[0; 8][..n], "10.0.0.2:80".parse::<std::net::SocketAddr>().unwrap())
                    .await
                    .unwrap();
                ms(10).await;
            }
        });
        ms(1_000).await;
        assert!(!machine::is_running(a) && !machine::exited(a));
    });
    assert_eq!(notes.all(), ["1 bytes", "2 bytes"]);
    assert_eq!(finished.trace.count("about_to_send"), 3);
}

#[test]
fn kernel_continues_while_a_process_is_paused() {
    let notes = Notes::default();
    let inside = notes.clone();
    let client = notes.clone();
    world(1, async move {
        let (a, b) = two();
        machine::start(a, || async move {
            let listener = TcpListener::bind("0.0.0.0:80").await.unwrap();
            let tick = inside.clone();
            drop(task::spawn(async move {
                ms(2_000).await;
                tick.add(format!("timer of 2 s at {} s", now_ms() / 1_000));
            }));
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut buf = [0; 5];
            stream.read_exact(&mut buf).await.unwrap();
            inside.add(format!("read at {} s", now_ms() / 1_000));
        });
        ms(1_000).await;
        machine::pause(a);
        machine::start(b, || async move {
            // The kernel accepts the connection and the bytes although the process is paused.
            let mut stream = TcpStream::connect("a:80").await.unwrap();
            stream.write_all(b"hello").await.unwrap();
            client.add(format!("written at {} s", now_ms() / 1_000));
            ms(10_000).await;
        });
        ms(4_000).await;
        assert!(machine::is_running(a) && machine::is_paused(a));
        machine::resume(a);
        ms(100).await;
        let mut seen = notes.all();
        seen.sort_unstable();
        assert_eq!(seen, ["read at 5 s", "timer of 2 s at 5 s", "written at 1 s"]);
    });
}

#[test]
fn each_machine_has_its_own_clock() {
    let notes = Notes::default();
    let fast = notes.clone();
    let slow = notes.clone();
    world(1, async move {
        let (a, b) = two();
        clock::drift(a, 50_000);
        clock::step(b, -3_600_000);
        let measure = async |notes: Notes| {
            let since = time::now();
            let wall = time::wall_clock_ms();
            ms(10_000).await;
            let slept = time::now().since(since).as_millis();
            notes.add(format!("slept {slept} ms, wall {}", time::wall_clock_ms() - wall));
            wall
        };
        machine::start(a, move || async move {
            measure(fast).await;
        });
        exited(&[a]).await;
        // Ten seconds on a clock that is 5 % fast take a little more than 9.5 s.
        assert!((9_520..9_550).contains(&now_ms()), "{} ms have passed", now_ms());
        machine::start(b, move || async move {
            let wall = measure(slow).await;
            assert!(wall < 1_700_000_000_000, "the step back is missing");
        });
        exited(&[b]).await;
    });
    assert_eq!(notes.all(), ["slept 10000 ms, wall 10000", "slept 10000 ms, wall 10000"]);
}

#[test]
fn sleep_waits_longer_when_the_clock_slows_down() {
    world(1, async {
        let (a, _) = two();
        machine::start(a, || async {
            let since = time::now();
            ms(10_000).await;
            assert!(time::now().since(since) >= Duration::from_secs(10));
        });
        ms(1_000).await;
        clock::drift(a, -50_000);
        exited(&[a]).await;
        assert!(now_ms() > 10_400);
    });
}

#[test]
fn every_start_is_a_new_process() {
    let notes = Notes::default();
    world(1, async move {
        let (a, _) = two();
        let draws = Notes::default();
        for _ in 0..2 {
            let draws = draws.clone();
            machine::start(a, || async move {
                let reading = time::now();
                assert!(reading.as_nanos() < 1_100_000_000, "the clock started anew");
                draws.add(rng::fork("ids").next_u64().to_string());
                draws.add(rng::fork("ids").next_u64().to_string());
                ms(500).await;
            });
            exited(&[a]).await;
        }
        assert_eq!(machine::epoch(a), 2);
        let mut all = draws.all();
        all.sort_unstable();
        all.dedup();
        assert_eq!(all.len(), 4, "generators repeat: {all:?}");
    });
    assert!(notes.all().is_empty());
}

#[test]
fn request_to_stop_is_remembered() {
    world(1, async {
        let (a, b) = two();
        for machine in [a, b] {
            machine::start(machine, || async {
                ms(100).await;
                signal::shutdown().await.unwrap();
            });
        }
        machine::ask_to_stop(a);
        ms(200).await;
        assert!(machine::exited(a) && machine::is_running(b));
        machine::ask_to_stop(b);
        ms(1).await;
        assert!(machine::exited(b));
    });
}

#[test]
fn finished_tasks_and_dropped_timers_are_removed() {
    world(1, async {
        let (a, _) = two();
        machine::start(a, || async {
            for _ in 0..20_000 {
                let quick = task::spawn(time::timeout(Duration::from_secs(3_600), ms(1)));
                quick.await.unwrap().unwrap();
            }
            // If dropped timers still counted, much more time would have passed.
            assert!(now_ms() < 30_000);
        });
        exited(&[a]).await;
    });
}

#[test]
fn a_suspend_stops_timers_and_the_monotonic_clock_but_not_the_wall_clock() {
    world(1, async {
        let (notes, (a, _)) = (Notes::default(), two());
        let inside = notes.clone();
        machine::start(a, || async move {
            let (began, wall_ms) = (time::now(), time::wall_clock_ms());
            ms(2_500).await;
            let wall_s = (time::wall_clock_ms() - wall_ms) / 1_000;
            inside.add(format!("{} s of {wall_s}", time::now().since(began).as_secs()));
        });
        // A pause that follows a suspend counts.
        for change in [machine::suspend, machine::suspend, machine::pause, machine::resume] {
            ms(1_000).await;
            change(a);
        }
        ms(1_000).await;
        assert_eq!(notes.all(), ["2 s of 4"]);
    });
}
