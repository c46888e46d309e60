//! The DNS responder compared with unbound and dnsmasq.
//!
//! Queries come from many addresses because JACO's responder accepts only 1,000 per second from
//! each. The kernel delivers queries on the client's CPU and answers on the server's.

mod load;
mod names;
mod servers;

use std::time::Duration;

use anyhow::{Context, Result, ensure};

pub(crate) use self::servers::ResponderProcess;

use self::load::{Client, Outcome};
use self::servers::{Server, Servers};
use super::median;
use crate::measure::{cpu_seconds, percentile};
use crate::netns::Netns;
use crate::{Figure, Goal, Reporter};

pub(super) const METHOD: &str = "The servers take turns on one CPU and serve the same 100 names \
    on a bridge. A client on a second CPU queries from 500 addresses: for 3 s with 192 queries \
    in flight, then for 3 s at 10,000 per second. Rates are medians of the rounds, and \
    percentiles cover all rounds.";

/// Outstanding queries under full load; few enough to fit a server's socket buffer.
const IN_FLIGHT: usize = 192;
/// Queries per second of the light load.
const LIGHT: u32 = 10_000;
/// Duration of each load.
const LENGTH: Duration = Duration::from_secs(3);
/// The CPUs of the server and the client.
const PROCESSORS: (usize, usize) = (0, 1);

/// The results of one server in all rounds.
#[derive(Default)]
struct Results {
    rates: Vec<f64>,
    rates_by_time: Vec<f64>,
    busy: Vec<f64>,
    sent: u64,
    lost: u64,
    light_sent: u64,
    light_lost: u64,
    light: Vec<Duration>,
}

pub(super) fn measure(rounds: u32, reporter: &mut Reporter) -> Result<()> {
    let (host, containers) = (Netns::new()?, Netns::new()?);
    create_bridge(&host, &containers)?;
    let client = containers.run(|| Client::new(names::queries()?))?;
    let client = std::sync::Arc::new(std::sync::Mutex::new(client));
    let servers = Servers::fetch()?;
    let mut results = Server::ALL.map(|_| Results::default());
    for round in 0..=rounds {
        for (server, results) in Server::ALL.into_iter().zip(&mut results) {
            let mut running = servers.start(server, &host)?;
            let run_load = |pacing| {
                let client = client.clone();
                containers.run(move || {
                    let mut client =
                        client.lock().map_err(|_| anyhow::anyhow!("the client panicked"))?;
                    client.run_load(pacing, LENGTH)
                })
            };
            wait(&run_load)?;
            let before = cpu_seconds(running.id())?;
            let full = run_load(load::Pacing::InFlight(IN_FLIGHT))?;
            let used = cpu_seconds(running.id())? - before;
            let light = run_load(load::Pacing::PerSecond(LIGHT))?;
            running.check().context(server.name())?;
            // The first round only warms up the ARP table and caches.
            if round > 0 {
                results.add(&full, used, light);
            }
        }
    }
    report(results, reporter)
}

/// Waits until the server answers.
fn wait(run_load: &impl Fn(load::Pacing) -> Result<Outcome>) -> Result<()> {
    for _ in 0..20 {
        if run_load(load::Pacing::Once)?.answered() > 0 {
            return Ok(());
        }
    }
    anyhow::bail!("the server does not answer")
}

/// Creates a bridge with the server's address and attaches one namespace with all client addresses.
fn create_bridge(host: &Netns, containers: &Netns) -> Result<()> {
    let bridge = names::BRIDGE;
    host.ip(&format!("link add {bridge} type bridge"))?;
    host.ip(&format!("address add {}/{} dev {bridge}", names::GATEWAY, names::LENGTH))?;
    host.ip(&format!("link set {bridge} up"))?;
    host.link("port", containers, "eth0")?;
    host.ip(&format!("link set port master {bridge}"))?;
    containers.ip(&format!("address add {}/{} dev eth0", names::container(0), names::LENGTH))?;
    for number in 1..names::CONTAINERS {
        containers.ip(&format!("address add {}/32 dev eth0", names::container(number)))?;
    }
    host.pin(PROCESSORS.0)?;
    containers.pin(PROCESSORS.1)
}

impl Results {
    fn add(&mut self, full: &Outcome, used: f64, light: Outcome) {
        let rate = full.answered() as f64 / full.length.as_secs_f64();
        self.rates.push(rate);
        self.rates_by_time.push(full.answered() as f64 / used);
        self.busy.push(used / full.length.as_secs_f64() * 100.0);
        self.sent += full.sent;
        self.lost += full.lost();
        self.light_sent += light.sent;
        self.light_lost += light.lost();
        self.light.extend(light.took);
    }
}

fn percent(part: u64, of: u64) -> f64 {
    part as f64 / of.max(1) as f64 * 100.0
}

/// Reports JACO's figures against each peer.
fn report(mut results: [Results; Server::ALL.len()], reporter: &mut Reporter) -> Result<()> {
    type Figures = [(&'static str, &'static str, f64, Goal); 7];
    let mut figures = results.each_mut().map(|one| -> Figures {
        let (least, most, none) = (Goal::RatioAtLeast(1.0), Goal::RatioAtMost(1.0), Goal::None);
        let micros = |time: Duration| time.as_secs_f64() * 1e6;
        [
            ("answers per second, one core", "1/s", median(&mut one.rates), least),
            ("answers per second of cpu time", "1/s", median(&mut one.rates_by_time), least),
            ("cpu time under full load", "% of a core", median(&mut one.busy), none),
            ("lost under full load", "%", percent(one.lost, one.sent), none),
            ("answer p50 at 10,000/s", "us", micros(percentile(&mut one.light, 0.5)), most),
            ("answer p99 at 10,000/s", "us", micros(percentile(&mut one.light, 0.99)), most),
            ("lost at 10,000/s", "%", percent(one.light_lost, one.light_sent), none),
        ]
    });
    let (ours, peers) = figures.split_first_mut().expect("there are three servers");
    ensure!(ours.iter().all(|(_, _, value, _)| value.is_finite()), "no figures");
    for (peer, theirs) in Server::ALL.into_iter().skip(1).zip(peers) {
        for ((what, unit, value, goal), (.., peer_value, _)) in ours.iter().zip(theirs.iter()) {
            let name = format!("dns: {what}").into();
            let peer = Some((peer.name(), *peer_value));
            reporter.record(&Figure { name, value: *value, unit, peer, goal: *goal })?;
        }
    }
    Ok(())
}
