//! Each documented fault occurs, or the run says that it does not.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use serde_json::{Value, json};
use starling_harness::plan::Plan as _;
use starling_harness::report::{Report, Verdict};
use starling_harness::subject::{Keeping, Subject as _};
use starling_harness::sweep::Summary;
use starling_harness::{Fault, Faults, Outcome, Server, Sim};
use starling_runtime::fs::{File, OpenMode};
use starling_runtime::net::{TcpListener, TcpStream, UdpSocket, lookup_host};
use starling_runtime::{event, task, time};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

const TICK: Duration = Duration::from_millis(200);

/// A server that uses all that faults can hit.
async fn server(me: Server) -> io::Result<()> {
    let listener = TcpListener::bind(SocketAddr::new(me.ip, 80)).await?;
    task::spawn(async move {
        loop {
            let Ok((mut stream, _)) = listener.accept().await else {
                time::sleep(TICK).await;
                continue;
            };
            task::spawn(async move {
                let mut bytes = [0; 100];
                stream.read_exact(&mut bytes).await?;
                stream.write_all(&bytes).await
            });
        }
    });
    // This connection stays idle.
    task::spawn(async {
        time::sleep(TICK).await;
        let _idle = TcpStream::connect("db-1:80").await;
        std::future::pending::<()>().await;
    });
    let path = me.folder.join("log");
    let file = match File::open(&path, OpenMode::ReadWrite).await {
        Ok(file) => file,
        Err(_) => File::open(&path, OpenMode::CreateNew).await?,
    };
    let len = file.read_at(0, 1 << 20).await?.len() as u64;
    for at in (len..).step_by(1_000) {
        file.write_all_at_and_sync(at, vec![1; 1_000].into()).await?;
        file.read_at(at, 1).await?;
        for peer in lookup_host("db:80").await? {
            task::spawn(time::timeout(10 * TICK, echo(peer)));
        }
        time::sleep(TICK).await;
    }
    Ok(())
}

async fn echo(server: SocketAddr) -> io::Result<()> {
    UdpSocket::bind("0.0.0.0:0".parse::<SocketAddr>().unwrap())
        .await?
        .send_to(&[0; 1_450], server)
        .await?;
    let start = time::now();
    let mut stream = TcpStream::connect(server).await?;
    if time::now().since(start) > Duration::from_millis(5) {
        event::observe(|| "the handshake was slow");
    }
    stream.write_all(format!("{:100}", "GET / HTTP/1.1\r\n\r\n").as_bytes()).await?;
    stream.read_exact(&mut [0; 100]).await.map(drop)
}

fn sim(nodes: usize, faults: Faults) -> Sim {
    let mut sim = Sim::default();
    sim.role("db", nodes, server).ready_on(80).repeatable("GET /");
    let call = async |()| {
        let server = lookup_host("db:80").await.unwrap()[0];
        echo(server).await.map_or(Outcome::Unknown, Outcome::Ok)
    };
    sim.clients(2, |_| (), call).per_second(10);
    sim.length(Duration::from_secs(20));
    sim.faults(faults);
    sim
}

/// The plan of `seed`, with links and clocks that have no flaws of their own.
fn plan(sim: &Sim, seed: u64) -> Value {
    let mut plan: Value = serde_json::from_str(&sim.draw(seed).to_json()).unwrap();
    let link = json!({ "delay_min_us": 100, "delay_max_us": 200 });
    plan["links"] = json!({ "within_zone": link, "across_zones": link, "clients": link });
    plan["nodes"].as_array_mut().unwrap().iter_mut().for_each(|node| node["drift_ppm"] = json!(0));
    plan
}

fn run(sim: &Sim, plan: &Value) -> (Report, Vec<String>) {
    sim.run(&sim.read(&plan.to_string()).unwrap(), Keeping::Trace)
}

/// The events of the world by which a kind shows. No run without faults has them.
fn signs(name: &str) -> &'static [&'static str] {
    match name.trim_start_matches("client_") {
        "partition" | "one_way" | "isolate" | "zone_split" | "flapping_link" => &["packet_blocked"],
        "lossy_link" => &["packet_lost", "tcp_retransmit"],
        "lossy_datagrams" => &["packet_lost", "packet_duplicated"],
        "mtu_black_hole" => &["packet_over_mtu"],
        "socket_errors" => &["socket_call_failed"],
        "new_address" => &["process_kill", "address_changed"],
        "slow_dns" => &["lookup_delayed"],
        "dns_down" => &["lookup_failed"],
        "stale_dns" => &["lookup_stale"],
        "slow_link" => &["observed"],
        "narrow_link" => &["packet_delayed"],
        "short_io" => &["tcp_short_read", "tcp_short_write"],
        "connection_reset" => &["middlebox_reset"],
        "accept_and_close" => &["middlebox_closed"],
        "idle_drop" => &["middlebox_dropped"],
        "stalled_connection" => &["middlebox_stalled"],
        "http_error" => &["middlebox_responded"],
        "duplicate_request" => &["request_duplicated"],
        "overtaking" => &["step_overtaken"],
        "crash" | "away" | "crash_minority" | "full_restart" => &["process_kill"],
        "rolling_restart" | "signal" => &["process_stop_asked"],
        "upgrade" => &["node_upgraded"],
        "rollback" => &["node_rolled_back"],
        "power_loss" => &["power_loss"],
        "pause" | "pause_many" | "long_pause" => &["process_pause"],
        "suspend" => &["process_pause", "clock_suspend"],
        "clock_drift" => &["clock_drift"],
        "clock_step" | "hours_pass" | "wrong_date" => &["clock_step"],
        "slow_disk" => &["disk_slow"],
        "failing_fsync" => &["disk_sync_failed"],
        "failing_reads" | "failing_writes" => &["disk_io_error"],
        "disk_full" => &["disk_full"],
        "rolled_back_disk" => &["disk_restore"],
        "wiped_disk" => &["disk_wipe"],
        other => panic!("{other} has no sign"),
    }
}

/// Asserts that seeds of `sim` draw the kind `name`, and that the world shows it.
fn assert_occurs(sim: &Sim, name: &str) {
    let shows = |seed| {
        let mut plan = plan(sim, seed);
        let faults = plan["faults"].as_array_mut().unwrap();
        faults.retain(|fault| fault["what"].get(name).is_some());
        !faults.is_empty() && {
            let (report, _) = run(sim, &plan);
            assert_eq!(
                report.verdict,
                Verdict::Ok,
                "{name}, seed {seed}: {}",
                report.explanation()
            );
            signs(name).iter().all(|sign| report.events.contains_key(*sign))
        }
    };
    assert!((1..100).any(shows), "{name} does not occur");
}

#[test]
fn each_fault_is_documented_and_occurs() {
    let calm = sim(3, Faults::none());
    let (calm, _) = run(&calm, &plan(&calm, 1));
    for fault in Fault::ALL {
        let name = fault.name();
        assert!(include_str!("../../../docs/faults.md").contains(&format!("`{name}`")), "{name}");
        assert!(!signs(name).iter().any(|sign| calm.events.contains_key(*sign)), "{name}");
        let sim = sim(3, Faults::none().with(*fault));
        sim.catalog().faults.iter().for_each(|drawn| assert_occurs(&sim, drawn));
    }
}

#[test]
fn one_machine_gets_each_network_fault_at_its_clients() {
    let sim = sim(1, Faults::usual());
    let kinds = sim.catalog().faults;
    let at_clients =
        kinds.into_iter().filter(|name| name.starts_with("client_") || *name == "isolate");
    assert_eq!(at_clients.inspect(|name| assert_occurs(&sim, name)).count(), 7);
    assert_eq!(sim.impossible_faults(), ["zone_split needs nodes in two zones"]);
}

#[test]
fn a_one_way_fault_at_the_clients_cuts_one_direction() {
    let sim = sim(1, Faults::none());
    for (to_clients, sender) in [(true, "db-1"), (false, "c")] {
        let mut plan = plan(&sim, 1);
        let what = json!({ "client_one_way": { "node": "n1", "to_clients": to_clients } });
        plan["faults"] = json!([{ "id": 0, "at": { "ms": 1_000 }, "for_ms": 9_000, "what": what }]);
        let (report, lines) = run(&sim, &plan);
        assert!(report.requests.values().any(|outcomes| outcomes.unknown > 0), "{report:?}");
        let mut blocked = lines.iter().filter(|line| line.contains("packet_blocked")).peekable();
        assert!(blocked.peek().is_some());
        assert!(blocked.all(|line| line.split_whitespace().nth(1).unwrap().starts_with(sender)));
    }
}

#[test]
fn a_run_counts_the_faults_that_it_cannot_inject() {
    let sim = sim(1, Faults::none());
    let mut plan = plan(&sim, 1);
    let crash = json!({ "crash": { "node": "n1" } });
    let never = json!({ "on": { "event": "disk_sync", "machine": "n1", "count": 1_000_000 } });
    plan["faults"] = json!([
        { "id": 0, "at": { "ms": 1 }, "for_ms": 9, "what": { "partition": { "side": ["n1"] } } },
        { "id": 1, "at": { "ms": 1 }, "for_ms": 9, "what": { "power_loss": { "nodes": [] } } },
        { "id": 2, "at": { "ms": u64::MAX }, "for_ms": 9, "what": crash },
        { "id": 3, "at": never, "for_ms": 9, "what": crash },
        { "id": 4, "at": { "ms": 1 }, "for_ms": 9, "what": crash },
    ]);
    let (report, mut summary) = (run(&sim, &plan).0, Summary::default());
    assert_eq!(report.faults, [("crash".to_owned(), 1)].into());
    assert_eq!(report.events["not_injected:partition:no_target"], 1);
    summary.add("1", &report);
    let page = summary.render("", Duration::ZERO, 1);
    assert!(page.contains("not begun  2 no_target, 1 no_trigger, 1 too_late\n"), "{page}");
}
