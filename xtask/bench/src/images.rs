//! `cargo xtask bench images`: time and traffic to distribute an image to three other nodes.

use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Result, anyhow, ensure};
use argh::FromArgs;
use jaco_lab::site::PROBE_IMAGE;
use jaco_lab::{Host, Program, Server};
use serde_json::json;

use crate::measure::timed;
use crate::raft::jaco::Jaco;
use crate::{Figure, Goal, Reporter, on_lab};

const METHOD: &str = "An image of incompressible random bytes is built on one lab host and timed \
    until it runs on three others. The same is repeated after a 10 MB layer has changed. Each \
    transfer method gets its own image. Traffic is the sum of the bytes sent by all hosts.";

/// Size of the changed layer in MB.
const TOP: usize = 10;

/// Send an image to three nodes, compared with `docker save | ssh docker load` and a registry.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "images")]
pub(crate) struct Images {
    /// size of the image in MB (default: 500)
    #[argh(option, default = "500")]
    size: usize,
    /// also write the figures to this file
    #[argh(option)]
    json: Option<PathBuf>,
    /// a jaco binary to measure instead of a fresh release
    #[argh(option)]
    jaco: Option<PathBuf>,
}

/// The values of one transfer method, in the order of `FIGURES`.
type Costs = Vec<f64>;

const FIGURES: [(&str, &str); 4] = [
    ("new image", "s"),
    ("new image, on the wire", "MB"),
    ("changed layer", "s"),
    ("changed layer, on the wire", "MB"),
];

impl Images {
    pub(crate) fn run(self, write: bool) -> Result<ExitCode> {
        let mut reporter = Reporter::new("images", self.json.clone(), write)?;
        on_lab("bench-images", self.jaco.clone(), 4, |jaco, hosts| {
            let peers = [
                ("docker save | ssh docker load", self.by_ssh(hosts)?),
                ("push and pull", self.by_registry(hosts)?),
            ];
            let own = self.by_jaco(jaco, hosts)?;
            for (index, (name, unit)) in FIGURES.into_iter().enumerate() {
                for (peer, costs) in &peers {
                    reporter.record(&Figure {
                        name: name.into(),
                        value: own[index],
                        unit,
                        peer: Some((peer, costs[index])),
                        goal: Goal::None,
                    })?;
                }
            }
            Ok(())
        })?;
        reporter.finish_section(None, METHOD)?;
        Ok(ExitCode::SUCCESS)
    }

    fn by_jaco(&self, binary: &Path, hosts: &[Host]) -> Result<Costs> {
        let jaco = Jaco::start(binary, hosts)?;
        let placement = json!({ "constraints": [format!("node.hostname != {}", hosts[0].name())] });
        let deploy = json!({ "mode": "global", "placement": placement, "update_config": { "parallelism": 0, "monitor": "0s" } });
        self.measure(hosts, "sent", |tag| {
            jaco.apply(
                "images",
                json!({ "app": { "image": tag, "network_mode": "none", "deploy": deploy } }),
                true,
            )
        })
    }

    fn by_registry(&self, hosts: &[Host]) -> Result<Costs> {
        let (_registry, address) =
            (Server::registry(&hosts[0])?, format!("{}:5000", hosts[0].address()));
        hosts.iter().try_for_each(|host| {
            host.configure_engine(&json!({ "insecure-registries": [address] }))
        })?;
        self.measure(hosts, &format!("{address}/pulled"), |tag| {
            hosts[0].run_docker(&["push", tag])?;
            run_on_others(hosts, tag, |host| host.run_docker(&["pull", tag]))
        })
    }

    fn by_ssh(&self, hosts: &[Host]) -> Result<Costs> {
        let (sshd, key) = (
            Program::fetch("openssh-server", "sshd")?,
            hosts[0].data_dir().join("key").display().to_string(),
        );
        shell(&hosts[0], &format!("ssh-keygen -q -t ed25519 -N '' -f {key}"))?;
        shell(&hosts[0], &format!("(cat /etc/passwd; echo sshd:x:65534:65534::/:) >{key}.users"))?;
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
        self.measure(hosts, "piped", |tag| {
            run_on_others(hosts, tag, |host| {
                let (from, to) = (hosts[0].docker_host(), host.docker_host());
                shell(
                    &hosts[0],
                    &format!(
                        "docker -H {from} save {tag} | {ssh} {} docker -H {to} load",
                        host.address()
                    ),
                )
            })
        })
    }

    fn measure(
        &self,
        hosts: &[Host],
        tag: &str,
        deliver: impl Fn(&str) -> Result<()>,
    ) -> Result<Costs> {
        hosts[0].build_image(
            "base",
            PROBE_IMAGE,
            "base",
            &random(self.size.saturating_sub(TOP))?,
        )?;
        let mut costs = Vec::new();
        for _ in 0..2 {
            hosts[0].build_image(tag, "base", "top", &random(TOP)?)?;
            // Flush the build's writes so that they do not slow the transfer down.
            shell(&hosts[0], "sync")?;
            let before = bytes_sent(hosts)?;
            let (took, ()) = timed(|| deliver(tag))?;
            costs.extend([took.as_secs_f64(), (bytes_sent(hosts)? - before) / 1e6]);
        }
        Ok(costs)
    }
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

fn shell(host: &Host, script: &str) -> Result<()> {
    let output = host.command("sh").args(["-c", script]).output()?;
    ensure!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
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

pub(crate) fn random(megabytes: usize) -> Result<Vec<u8>> {
    let mut bytes = vec![0; megabytes * 1_000_000];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(bytes)
}
