//! A restart, a crash and an upgrade of the daemon cut no connection, and a stop leaves no proxy.
//!
//! Two hosts are each a cluster, and take the same steps at once: one by signals alone, and one
//! through the stand-in for `systemctl` and `jaco install`. The clients are in `streams.py`.

mod streams;
mod way_back;

use std::fs;
use std::io::Write;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use jaco_it::install::release::{CRASH, Publisher};
use jaco_it::install::site::{script, shell};
use jaco_it::{Run, jaco_binary};
use jaco_lab::{Daemon, Host, Lab, LabOptions, until, until_true};
use serde_json::Value;

use self::streams::{COMPOSE, Clients};

const TIMEOUT: Duration = Duration::from_secs(90);

/// Lists the sockets at the ports of the routes and of [`COMPOSE`].
const LISTENERS: &str = "ss -Hnltu 'sport = 80 or sport = 5432 or sport = 9080 or sport = 9082'";

#[test]
fn connections_outlast_restarts_crashes_and_upgrades() -> Result<()> {
    let lab = Lab::up(LabOptions::new("continuity", 2))?;
    let (plain, bare) = (&lab.hosts()[0], &lab.hosts()[1]);
    bare.make_bare()?;
    let files = Files::new()?;
    let outcomes = thread::scope(|scope| {
        let files = &files;
        [(plain, false), (bare, true)]
            .map(|(host, has_unit)| scope.spawn(move || run_on(host, has_unit, files)))
            .map(|trial| trial.join().map_err(|_| anyhow!("a trial panicked"))?)
    });
    let failures = outcomes.into_iter().filter_map(Result::err).map(|error| format!("{error:#}"));
    let failures = Vec::from_iter(failures);
    ensure!(failures.is_empty(), "{}", failures.join("\n\n"));
    lab.down()
}

/// The files that both hosts use.
struct Files {
    /// Owns the directory.
    _publisher: Publisher,
    first: PathBuf,
    next: PathBuf,
    /// A build whose daemon works, and whose proxy crashes.
    broken: PathBuf,
    image: PathBuf,
}

impl Files {
    fn new() -> Result<Files> {
        let publisher = Publisher::new()?;
        let [first, next, image] =
            ["first", "next", "image"].map(|name| publisher.dir().join(name));
        fs::copy(jaco_binary()?, &first)?;
        fs::copy(&first, &next)?;
        // `install` does nothing for equal bytes.
        fs::File::options().append(true).open(&next)?.write_all(b"\n")?;
        let broken = publisher.with_proxy(&first, CRASH)?;
        fs::write(&image, streams::image()?)?;
        Ok(Files { _publisher: publisher, first, next, broken, image })
    }
}

fn run_on(host: &Host, has_unit: bool, files: &Files) -> Result<()> {
    let log = if has_unit { "/var/log/jaco.log".into() } else { host.data_dir().join("jacod.log") };
    let run = || {
        let mut node = Node::start(host, has_unit, files)?;
        let mut clients =
            Clients::start(host, Ipv4Addr::LOCALHOST.into(), Duration::from_millis(40))?;
        clients.tell("check", "the start")?;
        a_new_daemon_adopts_the_proxy(&mut node, &mut clients)?;
        another_build_retires_the_proxy(&mut node, &mut clients)?;
        a_retired_proxy_ends_with_its_last_connection(host, clients)?;
        a_killed_proxy_is_replaced(host)?;
        a_stop_frees_the_ports(&mut node)
    };
    run().map_err(|error| {
        let without_requests = format!("grep -av ' access: ' {} | tail -n 60", log.display());
        let tail = shell(host, &without_requests).unwrap_or_default();
        let proxies = host.proxies();
        anyhow!("{}: {error:#}\nthe proxies after the clients: {proxies:?}\n{tail}", host.name())
    })
}

/// Each guard is checked from then on, through all later steps.
fn a_new_daemon_adopts_the_proxy(node: &mut Node<'_>, clients: &mut Clients) -> Result<()> {
    let proxies = node.host.proxies();
    ensure!(proxies.len() == 1, "{proxies:?}");
    for event in ["kill", "restart"] {
        node.guard(&format!("before-{event}.test"))?;
        clients.tell(&format!("deny before-{event}.test"), "a guard")?;
        if event == "kill" { node.crash() } else { node.restart() }?;
        node.guard(&format!("after-{event}.test"))?;
        clients.tell(&format!("deny after-{event}.test"), event)?;
        let running = node.host.proxies();
        ensure!(running == proxies, "the {event} has replaced {proxies:?} by {running:?}");
    }
    Ok(())
}

/// The first proxy keeps the streams. Those in between have no connection left, and end.
fn another_build_retires_the_proxy(node: &mut Node<'_>, clients: &mut Clients) -> Result<()> {
    let (host, files) = (node.host, node.files);
    let first = *host.proxies().first().context("no proxy")?;
    node.fail_an_upgrade()?;
    clients.tell("check", "a failed upgrade")?;
    for (build, event) in [(&files.next, "an upgrade"), (&files.first, "the way back")] {
        node.install(build).context(event)?;
        await_takeover(node, first, build).context(event)?;
        clients.tell("check", event)?;
    }
    Ok(())
}

/// Waits until a proxy of `build` serves, and only `retired` runs beside it. A new process is not
/// enough: until it has taken over, a daemon of the old build would adopt the old proxy again.
fn await_takeover(node: &Node<'_>, retired: u32, build: &Path) -> Result<()> {
    let size = fs::metadata(build)?.len();
    let mut last_seen = String::new();
    let outcome = until(&format!("a successor of the proxy {retired}"), TIMEOUT, || {
        let view = node.view().map(|view| view["proxy"].clone());
        let running = node.host.proxies();
        let reported = view.as_ref().map_or_else(|error| format!("{error:#}"), Value::to_string);
        last_seen = format!("{running:?} ran, and the daemon reported {reported}");
        let [oldest, newest] = running[..] else { return Ok(None) };
        let serves = view.is_ok_and(|view| view["serving"]["pid"] == newest);
        let binary = fs::metadata(format!("/proc/{newest}/exe"));
        let has_build = binary.is_ok_and(|binary| binary.len() == size);
        Ok((oldest == retired && serves && has_build).then_some(()))
    });
    outcome.context(last_seen)
}

fn a_retired_proxy_ends_with_its_last_connection(host: &Host, mut clients: Clients) -> Result<()> {
    let newest = host.proxies().pop().context("no proxy")?;
    clients.tell("end", "the commit")?;
    until_true("the retired proxy to end", TIMEOUT, || Ok(host.proxies() == [newest]))
}

/// The daemon holds the sockets meanwhile, so a new client waits and is not refused.
fn a_killed_proxy_is_replaced(host: &Host) -> Result<()> {
    host.kill_proxies()?;
    let status = shell(
        host,
        "curl --silent --noproxy '*' --max-time 60 --header 'Host: after-restart.test' \
         --write-out '%{http_code} ' -o /dev/null 127.0.0.1 -o /dev/null 127.0.0.1:9080",
    )?;
    ensure!(status == "403 200 ", "a new proxy answered {status}");
    Ok(())
}

fn a_stop_frees_the_ports(node: &mut Node<'_>) -> Result<()> {
    ensure!(!shell(node.host, LISTENERS)?.is_empty(), "no port is open");
    node.stop()?;
    let listeners = shell(node.host, LISTENERS)?;
    ensure!(listeners.is_empty() && node.host.proxies().is_empty(), "a stop has left {listeners}");
    Ok(())
}

/// A cluster of one host, and its operator's commands.
struct Node<'a> {
    host: &'a Host,
    /// `None` if the unit runs the daemon.
    daemon: Option<Daemon>,
    files: &'a Files,
    compose: String,
}

impl<'a> Node<'a> {
    fn start(host: &'a Host, has_unit: bool, files: &'a Files) -> Result<Node<'a>> {
        let mut node = Node { host, daemon: None, files, compose: COMPOSE.to_owned() };
        if has_unit {
            node.install(&files.first)?;
        } else {
            node.daemon = Some(Daemon::start(host, &files.first)?);
        }
        host.run_docker(&["load", "--input", &files.image.display().to_string()])?;
        node.jaco("cluster init --no-systemd-enable")?;
        node.apply()?;
        Ok(node)
    }

    fn jaco(&self, line: &str) -> Result<String> {
        let run = match &self.daemon {
            Some(daemon) => Run::of(&mut daemon.jaco(line.split(' ')))?,
            None => script(self.host, &format!("jaco {line}"))?,
        };
        Ok(run.exits(0)?.stdout)
    }

    fn view(&self) -> Result<Value> {
        Ok(serde_json::from_str(&self.jaco("-o json cluster status")?)?)
    }

    fn apply(&self) -> Result<()> {
        let path = self.host.data_dir().join("compose.yaml");
        fs::write(&path, &self.compose)?;
        self.jaco(&format!("apply {}", path.display())).map(drop)
    }

    fn guard(&mut self, domain: &str) -> Result<()> {
        self.compose = self.compose.replace(domain, &format!("{domain}, ip_deny: 127.0.0.1"));
        self.apply()
    }

    fn restart(&mut self) -> Result<()> {
        match &mut self.daemon {
            Some(daemon) => daemon.restart(),
            None => shell(self.host, "systemctl restart jaco").map(drop),
        }
    }

    fn crash(&mut self) -> Result<()> {
        if let Some(daemon) = &mut self.daemon {
            return daemon.kill_and_restart();
        }
        shell(self.host, "kill -KILL $(systemctl show --property MainPID --value jaco)")?;
        until("the next daemon", TIMEOUT, || Ok(self.jaco("cluster status").ok())).map(drop)
    }

    fn install(&mut self, build: &Path) -> Result<()> {
        let Some(daemon) = &mut self.daemon else {
            return shell(self.host, &format!("{} install", build.display())).map(drop);
        };
        daemon.set_binary(build);
        self.restart()
    }

    /// Tries the broken build, and goes back to the first.
    fn fail_an_upgrade(&mut self) -> Result<()> {
        let Files { first, broken, .. } = self.files;
        if self.daemon.is_none() {
            let run = script(self.host, &format!("{} -o json install", broken.display()))?;
            let error = run.exits(4)?.error()?;
            ensure!(error["details"]["gate"] == "proxy", "{error:#}");
            return Ok(());
        }
        self.install(broken)?;
        until_true("the proxy of the broken build to fail", TIMEOUT, || {
            let view = self.view().unwrap_or_default();
            let mut children = view["children"].as_array().into_iter().flatten();
            let proxy = children.find(|child| child["name"] == "proxy");
            Ok(proxy.is_some_and(|proxy| proxy["restarts"].as_u64() > Some(0)))
        })?;
        self.install(first)
    }

    fn stop(&mut self) -> Result<()> {
        match &mut self.daemon {
            Some(daemon) => daemon.stop_for_good(),
            None => shell(self.host, "systemctl stop jaco").map(drop),
        }
    }
}
