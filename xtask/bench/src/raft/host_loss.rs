//! Measures the time until a failed host's replicas serve elsewhere, for five kinds of failure.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use jaco_it::IMAGE;
use jaco_lab::{Daemon, Engine, Host, until_every};
use serde_json::{Value, json};

use super::Bench;
use super::jaco::Jaco;
use super::swarm::{Swarm, probe_image, swarm_comparison};
use crate::measure::{median, percentile, sleep, stopwatch};
use crate::{Figure, Goal, Reporter};

pub(super) const METHOD: &str = "Three nodes run three replicas without a health check. Hosts \
    with a replica fail in turn, alternately the leader and a follower: link down, SIGKILL, \
    freeze, reboot and power loss. The API and the engines are polled every 50 ms. Swarm has no \
    restart delay and its default heartbeat of 5 s, which `bench compare` shortens to 1 s. It \
    gets its own number of failures (`--peer-losses`).";

/// Number of hosts in the cluster, and of replicas of the service.
const HOSTS: usize = 3;

/// Timeout for each expected cluster state.
const LIMIT: Duration = Duration::from_mins(3);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

const FROZEN_FOR: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Loss {
    Cut,
    /// SIGKILL for the daemon and the engine; the kernel refuses connections.
    Killed,
    Frozen,
    /// An orderly shutdown.
    Rebooted,
    PoweredOff,
}

const LOSSES: [Loss; 5] = [Loss::Cut, Loss::Killed, Loss::Frozen, Loss::Rebooted, Loss::PoweredOff];

/// An orchestrator that runs the service `web`.
trait Orchestrator {
    /// The label that names the service of a container.
    const LABEL: &str;
    /// Returns the leader if all hosts are healthy.
    fn healthy_leader(&self) -> Option<usize>;
    /// Returns the orchestrator's daemon on a host, unless it is the engine itself.
    fn daemon(&mut self, host: usize) -> Option<&mut Daemon>;
}

impl Orchestrator for Swarm {
    const LABEL: &str = "com.docker.swarm.service.name";
    fn healthy_leader(&self) -> Option<usize> {
        Swarm::healthy_leader(self)
    }
    fn daemon(&mut self, _: usize) -> Option<&mut Daemon> {
        None
    }
}

impl Orchestrator for Jaco {
    const LABEL: &str = "jaco.service";
    fn healthy_leader(&self) -> Option<usize> {
        self.cluster.ready_leader()
    }
    fn daemon(&mut self, host: usize) -> Option<&mut Daemon> {
        Some(self.cluster.node_mut(host).daemon())
    }
}

/// Times since the failure.
#[derive(Clone, Copy, Debug)]
struct Times {
    detected: Duration,
    running: Duration,
    serving: Duration,
}

/// One failure in a cluster of three.
#[derive(Clone, Copy, Debug)]
struct Sample {
    was_leader: bool,
    times: Times,
}

pub(super) fn measure(bench: &Bench, reporter: &mut Reporter) -> Result<()> {
    let ours = bench.jaco.as_deref().map(|binary| measure_jaco(bench, binary)).transpose()?;
    let theirs = measure_swarm(bench)?;
    // Swarm takes far longer without its leader, so one figure would describe neither role.
    for (role, was_leader) in [("follower", false), ("leader", true)] {
        let serving = |samples: &[Sample]| {
            let of_role = samples.iter().filter(|one| one.was_leader == was_leader);
            median(&mut of_role.map(|one| one.times.serving.as_secs_f64()).collect::<Vec<_>>())
        };
        reporter.record(&swarm_comparison(
            format!("{role} lost until its replicas serve elsewhere, median"),
            ours.as_deref().map(serving),
            serving(&theirs),
            Goal::AtMost(7.0),
        ))?;
    }
    let Some(ours) = &ours else { return Ok(()) };
    for part in [0.5, 0.99] {
        let of = |pick: fn(&Times) -> Duration| {
            percentile(&mut ours.iter().map(|one| pick(&one.times)).collect::<Vec<_>>(), part)
                .as_secs_f64()
        };
        let name = |what| format!("{what}, p{} of {}", part * 100.0, ours.len());
        let serving = of(|one| one.serving);
        reporter.record(&seconds(
            name("host lost until its replicas serve elsewhere"),
            serving,
            7.0,
        ))?;
        reporter.record(&seconds(name("host lost until detected"), of(|one| one.detected), 5.0))?;
        let started = of(|one| one.running.saturating_sub(one.detected));
        reporter.record(&seconds(
            name("detected until its replicas run elsewhere"),
            started,
            2.0,
        ))?;
    }
    Ok(())
}

fn seconds(name: String, value: f64, goal: f64) -> Figure {
    Figure { name: name.into(), value, unit: "s", peer: None, goal: Goal::AtMost(goal) }
}

fn measure_swarm(bench: &Bench) -> Result<Vec<Sample>> {
    let hosts = bench.hosts(HOSTS)?;
    let mut swarm = Swarm::start(hosts)?;
    let service = json!({
        "Name": "web",
        "TaskTemplate": {
            "ContainerSpec": { "Image": probe_image(&hosts[0])? },
            // By default, a replacement waits for 5 s.
            "RestartPolicy": { "Condition": "any", "Delay": 0 },
        },
        "Mode": { "Replicated": { "Replicas": HOSTS } },
    });
    hosts[0].engine().post("/services/create", &service)?;
    losses(bench, &mut swarm, bench.peer_losses)
}

fn measure_jaco(bench: &Bench, binary: &Path) -> Result<Vec<Sample>> {
    losses(bench, &mut start_web(binary, bench.hosts(HOSTS)?)?, bench.losses)
}

/// Starts a cluster with three replicas that have no health check.
fn start_web(binary: &Path, hosts: &[Host]) -> Result<Jaco> {
    let jaco = Jaco::start(binary, hosts)?;
    // Both options only shorten the time between two measurements.
    let deploy = json!({ "replicas": HOSTS, "update_config": { "parallelism": 0 } });
    let options = json!({ "drain_timeout": "0s" });
    let web =
        json!({ "image": IMAGE, "pull_policy": "never", "deploy": deploy, "x-jaco": options });
    jaco.apply("hosts", json!({ "web": web }), true)?;
    Ok(jaco)
}

/// Fails the hosts that have a replica in turn, and prefers the leader every other time.
fn losses<O: Orchestrator>(bench: &Bench, cluster: &mut O, count: u32) -> Result<Vec<Sample>> {
    let hosts = bench.hosts(HOSTS)?;
    let (mut all, mut last) = (Vec::new(), HOSTS - 1);
    for (number, loss) in (0..count).zip(LOSSES.into_iter().cycle()) {
        wait("all replicas", || {
            Ok(cluster.healthy_leader().is_some() && running::<O>(hosts)? == HOSTS)
        })?;
        let has_one = |host: &usize| running::<O>([&hosts[*host]]).is_ok_and(|count| count > 0);
        let leader =
            until_every("a leader", LIMIT, POLL_INTERVAL, || Ok(cluster.healthy_leader()))?;
        let in_turn = (1..=HOSTS).map(|step| (last + step) % HOSTS).filter(has_one);
        let has_other_role = |host: &usize| (*host == leader) != (number % 2 == 0);
        last = in_turn.min_by_key(has_other_role).context("no replica")?;
        all.push(Sample {
            was_leader: last == leader,
            times: fail_host(bench, cluster, last, loss)?,
        });
    }
    Ok(all)
}

/// Fails one host and restores it once its replicas serve elsewhere.
fn fail_host<O: Orchestrator>(
    bench: &Bench,
    cluster: &mut O,
    lost: usize,
    loss: Loss,
) -> Result<Times> {
    let hosts = bench.hosts(HOSTS)?;
    let host = &hosts[lost];
    let api = cluster.daemon((lost + 1) % hosts.len()).map(|daemon| Engine::new(daemon.socket()));
    let since = stopwatch();
    // Only JACO's API is polled: a Swarm task without a health check serves as soon as it runs.
    let poll_api = |path: &str, holds: &dyn Fn(&Value) -> bool| {
        wait(path, || api.as_ref().map_or(Ok(true), |api| Ok(holds(&api.get(path)?))))
    };
    let watch = || {
        poll_api("/v1/cluster", &|view| {
            count(&view["nodes"], |node| node["state"] == "down") == 1
        })?;
        let detected = since();
        let others = || hosts.iter().filter(|other| other.name() != host.name());
        wait("replicas elsewhere", || Ok(running::<O>(others())? == HOSTS))?;
        let running = since();
        poll_api("/v1/replicas", &|rows| count(rows, |row| row["state"] == "running") == HOSTS)?;
        anyhow::Ok(Times { detected, running, serving: since() })
    };
    let times = std::thread::scope(|scope| {
        let watcher = scope.spawn(watch);
        loss.inject(host, cluster.daemon(lost))?;
        watcher.join().ok().context("the watcher panicked")?
    })?;
    eprintln!("{loss:?} {}: {times:.2?}", host.name());
    if loss == Loss::Frozen {
        sleep(FROZEN_FOR.saturating_sub(since()));
    }
    loss.undo(host, cluster.daemon(lost))?;
    Ok(times)
}

impl Loss {
    fn inject(self, host: &Host, daemon: Option<&mut Daemon>) -> Result<()> {
        if matches!(self, Loss::Cut | Loss::Frozen | Loss::PoweredOff) {
            host.link_down()?;
        }
        match self {
            Loss::Cut => Ok(()),
            Loss::Killed => daemon.map_or(Ok(()), Daemon::kill).and_then(|()| host.kill_engine()),
            Loss::Frozen => {
                daemon.map_or(Ok(()), |daemon| daemon.pause()).and_then(|()| host.pause_engine())
            }
            Loss::Rebooted => {
                daemon.map_or(Ok(()), Daemon::stop_for_shutdown)?;
                host.stop_engine()?;
                host.power_off()
            }
            Loss::PoweredOff => daemon.map_or(Ok(()), Daemon::kill).and_then(|()| host.power_off()),
        }
    }

    fn undo(self, host: &Host, daemon: Option<&mut Daemon>) -> Result<()> {
        host.link_up()?;
        match self {
            Loss::Cut => return Ok(()),
            Loss::Frozen => {
                return host
                    .resume_engine()
                    .and_then(|()| daemon.map_or(Ok(()), |daemon| daemon.resume()));
            }
            Loss::Killed => host.start_engine()?,
            Loss::Rebooted | Loss::PoweredOff => host.power_on()?,
        }
        daemon.map_or(Ok(()), Daemon::start_again)
    }
}

pub(crate) fn wait(what: &str, holds: impl Fn() -> Result<bool>) -> Result<()> {
    until_every(what, LIMIT, POLL_INTERVAL, || Ok(holds()?.then_some(())))
}

/// The number of running containers of `web`.
fn running<'a, O: Orchestrator>(hosts: impl IntoIterator<Item = &'a Host>) -> Result<usize> {
    let on = |host: &Host| {
        Ok(count(&host.engine().get("/containers/json")?, |one| one["Labels"][O::LABEL] == "web"))
    };
    hosts.into_iter().map(on).sum()
}

pub(crate) fn count(list: &Value, holds: impl Fn(&&Value) -> bool) -> usize {
    list.as_array().into_iter().flatten().filter(holds).count()
}
