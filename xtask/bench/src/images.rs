//! `cargo xtask bench images`: time, traffic and memory to distribute an image to other nodes.

use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::{ExitCode, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use argh::FromArgs;
use jaco_kit::Clock;
use jaco_lab::{Host, Laptop, Program, Server, ensure_ssh_tools, probe_binary};
use serde_json::json;

use crate::measure::{cost_of, median, peak_rss_mb, reset_peak, sleep, timed};
use crate::raft::jaco::Jaco;
use crate::{DistBuild, Figure, Goal, Reporter, on_lab};

const METHOD: &str = "An image of incompressible random bytes is built on one lab host and timed \
    until the engines of three others have started it. The same is repeated after a 10 MB layer has \
    changed, once right away and then three times, of which the median counts. `apply` ends \
    later, because it also waits until the containers have stayed up for a second. Each transfer \
    method gets its own image. Traffic is the sum of the bytes sent by all hosts, and memory the \
    highest peak of one process.";

/// One host builds the image, and the others receive it.
const HOSTS: u8 = 4;
/// Size of the changed layer in MB.
const TOP: usize = 10;
const CHANGES: usize = 3;
/// The pause before a transfer, in which the containers of the version before stop.
const PAUSE: Duration = Duration::from_secs(2);

/// Send an image to three nodes, compared with a registry and `docker save | ssh docker load`.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "images")]
pub(crate) struct Images {
    /// size of the image in MB (default: 500)
    #[argh(option, default = "500")]
    size: usize,
    /// build on a host outside the cluster, which reaches it over SSH
    #[argh(switch)]
    laptop: bool,
    /// leave out `docker save | ssh docker load`
    #[argh(switch)]
    no_save: bool,
    /// also write the figures to this file
    #[argh(option)]
    json: Option<PathBuf>,
    /// a jaco binary to measure instead of a fresh release
    #[argh(option)]
    pub(crate) jaco: Option<PathBuf>,
}

/// The values of one transfer method, in the order of `FIGURES`. Only JACO has the last two.
type Costs = Vec<f64>;

/// The name, the unit and the goal beside a registry.
const FIGURES: [(&str, &str, Goal); 8] = [
    ("new image", "s", Goal::RatioAtMost(1.1)),
    ("new image, on the wire", "MB", Goal::None),
    ("changed layer, right after the new image", "s", Goal::None),
    ("changed layer", "s", Goal::RatioAtMost(1.0)),
    ("changed layer, on the wire", "MB", Goal::None),
    ("changed layer, until the command ends", "s", Goal::None),
    ("client memory", "MB", Goal::None),
    ("daemon memory", "MB", Goal::None),
];

impl Images {
    pub(crate) fn run(self, recorded: Option<DistBuild>) -> Result<ExitCode> {
        let mut reporter = Reporter::new("images", self.json.clone(), recorded)?;
        self.compare_methods(&mut reporter)?;
        reporter.finish_variant(if self.laptop { "laptop" } else { "" }, METHOD)?;
        Ok(ExitCode::SUCCESS)
    }

    fn compare_methods(&self, reporter: &mut Reporter) -> Result<()> {
        self.on_hosts(|jaco, hosts| {
            let piped = if self.no_save { Vec::new() } else { self.by_ssh(hosts)? };
            let pulled = self.by_registry(hosts)?;
            let own = self.by_jaco(jaco, hosts)?;
            for (index, (name, unit, goal)) in FIGURES.into_iter().enumerate() {
                let peer = pulled.get(index).map(|value| ("push and pull", *value));
                let figure = Figure { name: name.into(), value: own[index], unit, peer, goal };
                reporter.record(&figure)?;
                if let Some(value) = piped.get(index) {
                    let peer = Some(("docker save | ssh docker load", *value));
                    reporter.record(&Figure { peer, goal: Goal::None, ..figure })?;
                }
            }
            Ok(())
        })
    }

    /// Runs `measure` on a new lab whose first host has a registry that all engines trust.
    fn on_hosts(&self, measure: impl FnOnce(&Path, &[Host]) -> Result<()>) -> Result<()> {
        on_lab("bench-images", self.jaco.clone(), HOSTS, |jaco, hosts| {
            let _registry = Server::registry(&hosts[0])?;
            let settings = json!({ "insecure-registries": [registry_address(hosts)] });
            hosts.iter().try_for_each(|host| host.configure_engine(&settings))?;
            measure(jaco, hosts)
        })
    }

    fn by_jaco(&self, binary: &Path, hosts: &[Host]) -> Result<Costs> {
        let mut laptop = None;
        if self.laptop {
            ensure_ssh_tools()?;
            hosts[1].serve_ssh(binary)?;
            laptop = Some(Laptop::new(&hosts[0], &[&hosts[1]])?);
        }
        let jaco = Jaco::start(binary, &hosts[usize::from(self.laptop)..])?;
        let mut apply = match &laptop {
            Some(laptop) => laptop.command(binary),
            None => jaco.node(0).command(&[]),
        };
        if self.laptop {
            apply.args(["--server", &format!("ssh://{}", hosts[1].name())]);
        }
        apply.args(["--quiet", "apply"]).arg(write_project(&hosts[0], "sent")?);
        jaco.pids().into_iter().try_for_each(reset_peak)?;
        let mut client_mb = 0_f64;
        let mut costs = measure(hosts, "sent", self.size, |_| {
            client_mb = client_mb.max(cost_of(&mut apply)?.memory_mb);
            Ok(())
        })?;
        let peaks = jaco.pids().into_iter().map(peak_rss_mb).collect::<Result<Vec<_>>>()?;
        costs.extend([client_mb, peaks.into_iter().fold(0.0, f64::max)]);
        Ok(costs)
    }

    fn by_registry(&self, hosts: &[Host]) -> Result<Costs> {
        measure(hosts, &format!("{}/pulled", registry_address(hosts)), self.size, |tag| {
            hosts[0].run_docker(&["push", tag])?;
            run_on_others(hosts, tag, |host| host.run_docker(&["pull", tag]))
        })
    }

    fn by_ssh(&self, hosts: &[Host]) -> Result<Costs> {
        let (sshd, key) = (
            Program::fetch("openssh-server", "sshd")?,
            hosts[0].data_dir().join("key").display().to_string(),
        );
        hosts[0].run_script(&format!("ssh-keygen -q -t ed25519 -N '' -f {key}"))?;
        hosts[0]
            .run_script(&format!("(cat /etc/passwd; echo sshd:x:65534:65534::/:) >{key}.users"))?;
        // The package is not installed, so the sshd user is added in a private mount namespace.
        let script = format!(
            "mkdir -p /run/sshd; mount --bind {key}.users /etc/passwd; exec env {:?} -D -f /dev/null -h {key} \
             -o AuthorizedKeysFile={key}.pub -o AuthenticationMethods=publickey -o StrictModes=no -o PidFile=none",
            sshd.command()
        );
        let unshare = Program::fetch("util-linux", "unshare")?;
        let _servers = hosts[1..]
            .iter()
            .map(|host| Server::start(host, &unshare, &["--mount", "sh"], &script, 22))
            .collect::<Result<Vec<_>>>()?;
        let ssh = format!(
            "ssh -q -F none -i {key} -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null"
        );
        measure(hosts, "piped", self.size, |tag| {
            run_on_others(hosts, tag, |host| {
                let (from, to) = (hosts[0].docker_host(), host.docker_host());
                hosts[0]
                    .run_script(&format!(
                        "docker -H {from} save {tag} | {ssh} {} docker -H {to} load",
                        host.address()
                    ))
                    .map(drop)
            })
        })
    }
}

fn registry_address(hosts: &[Host]) -> String {
    format!("{}:5000", hosts[0].address())
}

/// Writes a project that runs an image on all nodes but this host, and returns its directory.
fn write_project(host: &Host, tag: &str) -> Result<PathBuf> {
    let placement = json!({ "constraints": [format!("node.hostname != {}", host.name())] });
    let update = json!({ "parallelism": 0, "monitor": "0s" });
    let deploy = json!({ "mode": "global", "placement": placement, "update_config": update });
    let app = json!({ "image": tag, "network_mode": "none", "deploy": deploy });
    let directory = host.data_dir().join("images");
    fs::create_dir_all(&directory)?;
    fs::write(directory.join("compose.yaml"), json!({ "services": { "app": app } }).to_string())?;
    Ok(directory)
}

fn measure(
    hosts: &[Host],
    tag: &str,
    size: usize,
    mut deliver: impl FnMut(&str) -> Result<()>,
) -> Result<Costs> {
    import_base(&hosts[0], size.saturating_sub(TOP))?;
    let (mut started, mut megabytes, mut ended) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..2 + CHANGES {
        hosts[0].build_image(tag, "base", "top", &random(TOP)?)?;
        // Flush the build's writes so that they do not slow the transfer down.
        hosts[0].run_script("sync")?;
        sleep(PAUSE);
        let (before, since) = (bytes_sent(hosts)?, now());
        ended.push(timed(|| deliver(tag))?.0.as_secs_f64());
        megabytes.push((bytes_sent(hosts)? - before) / 1e6);
        started.push(last_start(&hosts[1..], since)? - since);
    }
    let new = [started[0], megabytes[0], started[1]];
    let changed = [started, megabytes, ended].map(|mut samples| median(&mut samples[2..]));
    Ok([new.as_slice(), &changed].concat())
}

/// Returns the time by which each host has started a container after `since`.
fn last_start(hosts: &[Host], since: f64) -> Result<f64> {
    let (mut last, times) =
        (since, [format!("--since={since:.3}"), format!("--until={:.3}", now())]);
    for host in hosts {
        let mut events = host.docker(["events", "--filter=event=start", "--format={{.TimeNano}}"]);
        let text = String::from_utf8(events.args(&times).output()?.stdout)?;
        let nanoseconds = text.lines().last().context("a host has started no container")?;
        last = last.max(nanoseconds.parse::<f64>()? / 1e9);
    }
    Ok(last)
}

/// Seconds since the Unix epoch.
fn now() -> f64 {
    Clock::new().wall().0 as f64 / 1e3
}

/// Makes the image `base` of the probe and random bytes. A build would copy them several times.
fn import_base(host: &Host, megabytes: usize) -> Result<()> {
    let mut import = host.docker(["import", "--change", r#"ENTRYPOINT ["/probe"]"#, "-", "base"]);
    let mut child = import.stdin(Stdio::piped()).stdout(Stdio::null()).spawn()?;
    let mut layer = tar::Builder::new(child.stdin.take().context("no input")?);
    // The engine rejects sparse entries.
    layer.sparse(false);
    layer.append_path_with_name(probe_binary()?, "probe")?;
    let (mut header, size) = (tar::Header::new_gnu(), megabytes as u64 * 1_000_000);
    header.set_size(size);
    header.set_mode(0o644);
    layer.append_data(&mut header, "base", File::open("/dev/urandom")?.take(size))?;
    drop(layer.into_inner()?);
    ensure!(child.wait()?.success(), "docker import has failed");
    Ok(())
}

/// Transfers the image to all hosts but the first concurrently, and starts a container on each.
fn run_on_others(
    hosts: &[Host],
    tag: &str,
    bring: impl Fn(&Host) -> Result<()> + Sync,
) -> Result<()> {
    let run = |host| {
        bring(host).and_then(|()| host.run_docker(&["run", "--detach", "--network=none", tag]))
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> =
            hosts[1..].iter().map(|host| scope.spawn(move || run(host))).collect();
        threads
            .into_iter()
            .try_for_each(|thread| thread.join().map_err(|_| anyhow!("a delivery panicked"))?)
    })
}

fn bytes_sent(hosts: &[Host]) -> Result<f64> {
    // The bridge's end of a veth pair receives the bytes that the host sends.
    let of = |host: &Host| {
        Ok(fs::read_to_string(format!("/sys/class/net/{}/statistics/rx_bytes", host.veth()))?
            .trim()
            .parse::<f64>()?)
    };
    hosts.iter().map(of).sum()
}

fn random(megabytes: usize) -> Result<Vec<u8>> {
    let mut bytes = vec![0; megabytes * 1_000_000];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(bytes)
}
