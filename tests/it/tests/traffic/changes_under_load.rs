//! Sends 100,000 requests through one node while replicas, routes and certificates change, daemons
//! restart, the leader dies, and finally a node is lost.

use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{
    ALL, Caller, Cluster, Load, LoadReport, Requests, Run, Stack, pause, probe, self_signed,
    unix_ms, with_cluster,
};
use jaco_lab::{Host, until, until_true};
use serde_json::{Value, json};

/// Timeout for a change to take effect.
const TIMEOUT: Duration = Duration::from_mins(1);

/// At the rates in [`LOADS`] this duration gives more than 100,000 requests.
const LONG: Requests<'_> = Requests { seconds: Some(200), ..Requests::STEADY };
const LOADS: [Requests<'_>; 4] = [
    Requests { method: "get", path: "/", connections: 20, per_second: 400, ..LONG },
    Requests { method: "post", path: "/upload", connections: 10, per_second: 50, ..LONG },
    Requests { method: "get", path: "/sse?n=3&ms=20", connections: 10, per_second: 40, ..LONG },
    Requests { method: "ws", path: "/ws", connections: 10, per_second: 40, ..LONG },
];
const REQUESTS: u64 = 100_000;

/// The least number of applies before a node is lost.
const APPLIES: u32 = 25;

/// The currently desired state of the deployment.
#[derive(Clone, Debug)]
struct Desired {
    color: &'static str,
    replicas: u32,
}

fn compose(desired: &Desired, round: u32) -> Value {
    let change = json!({ "response": { "set": { "x-round": round.to_string() } } });
    let mut service = probe(json!({
        "environment": { "COLOR": desired.color },
        "deploy": { "replicas": desired.replicas },
        "stop_grace_period": "5s",
    }));
    service["x-jaco"] = json!({
        "drain_timeout": "3s",
        "routes": [
            { "domain": "shop.test", "port": 8080, "tls": "off", "headers": change },
            { "domain": "tls.test", "port": 8080, "tls": "shop-cert" },
        ],
    });
    json!({ "services": { "web": service }, "secrets": { "shop-cert": { "file": "./shop.pem" } } })
}

/// Reapplies the deployment every second with a new header, and every tenth time with a new
/// certificate.
struct Changer {
    desired: Arc<Mutex<Desired>>,
    stops: Arc<AtomicBool>,
    applied: Arc<AtomicU32>,
    thread: JoinHandle<Result<Stack>>,
}

impl Changer {
    fn start(caller: Caller, stack: Stack, first: Desired) -> Changer {
        let (desired, stops) = (Arc::new(Mutex::new(first)), Arc::new(AtomicBool::new(false)));
        let applied = Arc::<AtomicU32>::default();
        let (shared, stopped, counted) = (desired.clone(), stops.clone(), applied.clone());
        let thread = std::thread::spawn(move || {
            for round in 1.. {
                if stopped.load(Ordering::Relaxed) {
                    break;
                }
                if round % 10 == 0 {
                    rotate_certificate(stack.dir())?;
                }
                let desired = shared.lock().unwrap_or_else(PoisonError::into_inner).clone();
                stack.write(compose(&desired, round))?;
                // The apply fails while there is no leader; the next round retries.
                let run = Run::of(&mut caller.command(&["apply", &stack.path(), "--detach"]))?;
                counted.fetch_add(u32::from(run.code == Some(0)), Ordering::Relaxed);
                pause(Duration::from_secs(1));
            }
            Ok(stack)
        });
        Changer { desired, stops, applied, thread }
    }

    fn set_desired(&self, color: &'static str, replicas: u32) {
        *self.desired.lock().unwrap_or_else(PoisonError::into_inner) = Desired { color, replicas };
    }

    /// Waits for a few more applies, and for [`APPLIES`] in all.
    fn wait_for_more(&self) -> Result<()> {
        let applied = || self.applied.load(Ordering::Relaxed);
        let enough = APPLIES.max(applied() + 3);
        until_true("more applies", TIMEOUT * 2, || Ok(applied() >= enough))
    }

    fn stop(self) -> Result<(u32, Stack)> {
        self.stops.store(true, Ordering::Relaxed);
        let stack = self.thread.join().map_err(|_| anyhow::anyhow!("the changes panicked"))??;
        Ok((self.applied.load(Ordering::Relaxed), stack))
    }
}

/// Performs TLS handshakes continuously, trusting every certificate issued so far.
struct Handshakes {
    stops: Arc<AtomicBool>,
    thread: JoinHandle<Result<(u32, Vec<String>)>>,
}

impl Handshakes {
    fn start(host: &Host, trust: String) -> Handshakes {
        let (host, stops) = (host.clone(), Arc::new(AtomicBool::new(false)));
        let stopped = stops.clone();
        let thread = std::thread::spawn(move || {
            let (mut good, mut bad) = (0, Vec::new());
            while !stopped.load(Ordering::Relaxed) {
                let mut curl: Command = host.command("curl");
                curl.args(["--silent", "--show-error", "--fail", "--max-time", "30"]);
                curl.args(["--resolve", "tls.test:443:127.0.0.1", "--cacert", &trust]);
                let run = Run::of(curl.args(["--output", "/dev/null", "https://tls.test/"]))?;
                if run.code == Some(0) {
                    good += 1;
                } else {
                    bad.push(run.stderr);
                }
                pause(Duration::from_millis(200));
            }
            Ok((good, bad))
        });
        Handshakes { stops, thread }
    }

    fn stop(self) -> Result<(u32, Vec<String>)> {
        self.stops.store(true, Ordering::Relaxed);
        self.thread.join().map_err(|_| anyhow::anyhow!("the handshakes panicked"))?
    }
}

/// Moves the last certificate to `shop.pem` and issues the next one. A client that has already read
/// `trust.pem` therefore trusts the new certificate.
fn rotate_certificate(dir: &Path) -> Result<()> {
    std::fs::rename(dir.join("next.pem"), dir.join("shop.pem"))?;
    issue_certificate(dir)
}

/// Writes a self-signed certificate to `next.pem` and adds it to `trust.pem`.
fn issue_certificate(dir: &Path) -> Result<()> {
    let pem = self_signed(dir, "new", "tls.test")?;
    let trusted = std::fs::read_to_string(dir.join("trust.pem")).unwrap_or_default();
    std::fs::write(
        dir.join("trust.new"),
        trusted + &std::fs::read_to_string(dir.join("new.crt"))?,
    )?;
    std::fs::rename(dir.join("trust.new"), dir.join("trust.pem"))?;
    std::fs::write(dir.join("next.pem"), pem)?;
    Ok(())
}

/// Waits until exactly this many replicas of the newest specification are ready.
fn settled(c: &Cluster, color: &str, replicas: usize) -> Result<()> {
    let what = format!("{replicas} replicas in {color}");
    until(&what, TIMEOUT, || {
        let mut ready = 0;
        for node in ALL {
            let Ok(held) = c.node(node).containers("shop") else { continue };
            for one in held {
                // It may be gone since it was listed.
                let Ok(seen) = c.node(node).engine().inspect(&one.id) else { return Ok(None) };
                let is_new = seen["Config"]["Env"].as_array().is_some_and(|env| {
                    env.iter().any(|pair| pair == &json!(format!("COLOR={color}")))
                });
                if !is_new {
                    return Ok(None);
                }
                ready += usize::from(one.is_ready());
            }
        }
        Ok((ready == replicas).then_some(()))
    })
}

#[test]
fn a_hundred_thousand_requests_outlive_every_change() -> Result<()> {
    with_cluster("serving", 3, 3, |c| {
        let first = Desired { color: "blue", replicas: 3 };
        let stack = Stack::new("shop", compose(&first, 0))?;
        issue_certificate(stack.dir())?;
        rotate_certificate(stack.dir())?;
        let trust = stack.dir().join("trust.pem").display().to_string();
        c.node(0).apply(&stack)?;
        let leader = c.leader(&ALL)?;
        let entry = (leader + 1) % 3;
        until_true("an answer", TIMEOUT, || {
            let mut curl = c.node(entry).host().command("curl");
            curl.args(["--silent", "--fail", "--header", "Host: shop.test", "http://127.0.0.1/"]);
            Ok(Run::of(&mut curl)?.code == Some(0))
        })?;

        let begun = unix_ms();
        let loads = LOADS.map(|load| load.start_on(c.node(entry).host()));
        let loads = loads.into_iter().collect::<Result<Vec<Load>>>()?;
        let handshakes = Handshakes::start(c.node(entry).host(), trust);
        let changer = Changer::start(c.node(entry).caller(), stack, first);
        let changes = everything_changes(c, &changer, entry);
        let settled = Duration::from_millis(unix_ms() - begun).as_secs_f64();
        let lost = changer.wait_for_more().and_then(|()| lose_a_node(c, entry));
        let reports = loads.into_iter().map(Load::report).collect::<Result<Vec<LoadReport>>>()?;
        let (made, refused) = handshakes.stop()?;
        let (applied, _stack) = changer.stop()?;
        changes.and(lost)?;
        println!("{reports:#?}\n{made} handshakes, {applied} changes applied");
        println!("{}", check_failures(&reports, settled)?);
        ensure!(refused.is_empty(), "{made} handshakes were good, these not: {refused:#?}");
        Ok(())
    })
}

/// Updates and scales the service, then restarts a follower and kills the leader.
fn everything_changes(c: &mut Cluster, changer: &Changer, entry: usize) -> Result<()> {
    for (color, replicas) in [("green", 3), ("green", 6), ("red", 4), ("red", 3)] {
        changer.set_desired(color, replicas);
        settled(c, color, usize::try_from(replicas)?)?;
    }
    let leader = c.leader(&ALL)?;
    let other = ALL.into_iter().find(|node| *node != entry && *node != leader);
    let restarted = other.unwrap_or((entry + 1) % 3);
    for victim in [restarted, if leader == entry { (entry + 2) % 3 } else { leader }] {
        let daemon = c.node_mut(victim).daemon();
        if victim == leader {
            daemon.kill()?
        } else {
            daemon.stop()?
        }
        pause(Duration::from_secs(3));
        c.node_mut(victim).daemon().start_again()?;
        c.healthy(&ALL)?;
    }
    Ok(())
}

/// Isolates a node that is neither the entry nor the leader.
fn lose_a_node(c: &Cluster, entry: usize) -> Result<()> {
    let leader = c.leader(&ALL)?;
    let victim = ALL.into_iter().find(|node| ![entry, leader].contains(node));
    let victim = victim.context("no node to fail")?;
    c.lab().isolate(c.node(victim).name())
}

/// Allows only failures of requests in flight to the lost node, at most one per connection. None
/// of them was sent before the second `settled`.
fn check_failures(reports: &[LoadReport], settled: f64) -> Result<String> {
    let mut excepted = 0;
    for (load, report) in LOADS.iter().zip(reports) {
        let early: Vec<_> = report.failures.iter().filter(|(at, _)| *at < settled).collect();
        ensure!(early.is_empty(), "{load:?} failed: {early:#?}");
        ensure!(report.failed <= u64::from(load.connections), "{load:?}: {report:#?}");
        excepted += report.failed;
    }
    let good: u64 = reports.iter().map(|report| report.good).sum();
    ensure!(good >= REQUESTS, "only {good} requests");
    Ok(format!("{good} requests; {excepted} more went down with the node"))
}
