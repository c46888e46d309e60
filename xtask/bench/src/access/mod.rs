//! `cargo xtask bench access`: commands and uploads from a laptop, over SSH on a slow link.

mod files;
mod relay;

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::Duration;

use anyhow::Result;
use argh::FromArgs;
use jaco_lab::site::PROBE_IMAGE;
use jaco_lab::{Host, Laptop, ensure_ssh_tools};
use serde_json::json;

use crate::images::random;
use crate::measure::{Cost, cost_of, median, ms, peak_rss_mb, reset_peak};
use crate::raft::jaco::Jaco;
use crate::{Figure, Goal, Reporter, on_lab};
pub(crate) use files::Files;

const METHOD: &str = "A laptop host with its own engine reaches a one-node cluster through Debian's \
    sshd. A relay adds 50 ms to each round trip and does not limit the bandwidth. Each command opens \
    its own SSH connections. Times are medians, and images and files are new random bytes in each \
    round. When `docker save | ssh docker load` returns, the node's engine has the image. When \
    `image push` returns, the engine has it too, and its archive is encrypted and synced in the \
    content store and recorded in the state. In a cluster of two nodes, a synced copy is then also in \
    the other node's store. Memory is the peak RSS of `jaco`, without `ssh` and `docker`.";

const ROUND_TRIP: Duration = Duration::from_millis(50);
/// The laptop's name for the first node behind the relay.
const FAR: &str = "far";
const MEMORY: Goal = Goal::AtMost(64.0);

/// Use a cluster over SSH with 50 ms of delay, compared with Docker's own commands.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "access")]
pub(crate) struct Access {
    /// one round with a quarter of the data
    #[argh(switch)]
    quick: bool,
    /// also write the figures to this file
    #[argh(option)]
    json: Option<PathBuf>,
    /// a jaco binary to measure instead of a fresh release
    #[argh(option)]
    jaco: Option<PathBuf>,
}

struct Testbed<'a> {
    binary: PathBuf,
    laptop: Laptop,
    node: &'a Host,
    is_quick: bool,
}

impl Access {
    pub(crate) fn run(self, write: bool) -> Result<ExitCode> {
        let mut reporter = Reporter::new("access", self.json, write)?;
        ensure_ssh_tools()?;
        on_lab("bench-access", self.jaco, 3, |binary, hosts| {
            let testbed = Testbed::new(binary, &hosts[2], &hosts[0], self.quick)?;
            let cluster = Jaco::start(binary, &hosts[..1])?;
            testbed.list(&cluster, &mut reporter)?;
            let peer = testbed.push(&mut reporter)?;
            testbed.apply_file(&cluster, &mut reporter)?;
            drop(cluster);
            let _cluster = Jaco::start(binary, &hosts[..2])?;
            testbed.push_to_two(peer, &mut reporter)
        })?;
        reporter.finish_section(None, METHOD)?;
        Ok(ExitCode::SUCCESS)
    }
}

impl<'a> Testbed<'a> {
    const LOAD: &'static str = "docker save | ssh docker load";

    fn new(binary: &Path, laptop: &Host, node: &'a Host, is_quick: bool) -> Result<Testbed<'a>> {
        node.serve_ssh(binary)?;
        let laptop = Laptop::new(laptop, &[node])?;
        let port = relay::start(laptop.host(), (node.address(), 22).into(), ROUND_TRIP)?;
        let mut config =
            File::options().append(true).open(laptop.host().path("/root/.ssh/config"))?;
        let alias = node.name();
        writeln!(config, "Host {FAR}\nHostName 127.0.0.1\nPort {port}\nHostKeyAlias {alias}")?;
        Ok(Testbed { binary: binary.to_owned(), laptop, node, is_quick })
    }

    fn list(&self, cluster: &Jaco, reporter: &mut Reporter) -> Result<()> {
        let service = json!({ "image": PROBE_IMAGE, "pull_policy": "never", "scale": 3 });
        cluster.apply("listed", json!({ "app": service }), true)?;
        let (mut own, mut docker) = (Vec::new(), Vec::new());
        for _ in 0..if self.is_quick { 3 } else { 9 } {
            own.push(ms(self.jaco(&["ps"])?.time));
            let mut command = self.laptop.command("docker");
            docker.push(ms(cost_of(command.args(["-H", &format!("ssh://{FAR}"), "ps"]))?.time));
        }
        let peer = Some(("docker -H ssh://… ps", median(&mut docker)));
        let goal = Goal::RatioAtMost(1.0);
        reporter.record(&Figure {
            name: "ps".into(),
            value: median(&mut own),
            unit: "ms",
            peer,
            goal,
        })
    }

    /// Returns the peer's seconds.
    fn push(&self, reporter: &mut Reporter) -> Result<f64> {
        let (mut own, mut docker, mut memory_mb) = (Vec::new(), Vec::new(), 0_f64);
        for _ in 0..if self.is_quick { 1 } else { 3 } {
            self.build_image()?;
            let script = format!("docker save app | ssh {FAR} docker load");
            let loaded = cost_of(self.laptop.command("sh").args(["-c", &script]))?;
            self.remove_image()?;
            let pushed = self.jaco(&["image", "push", "app"])?;
            self.remove_image()?;
            docker.push(loaded.time.as_secs_f64());
            own.push(pushed.time.as_secs_f64());
            memory_mb = memory_mb.max(pushed.memory_mb);
        }
        let (name, peer) = (format!("image push of {} MB", self.size(200)), median(&mut docker));
        reporter.record(&Figure {
            name: name.clone().into(),
            value: median(&mut own),
            unit: "s",
            peer: Some((Self::LOAD, peer)),
            goal: Goal::RatioAtMost(1.2),
        })?;
        reporter.record(&alone(format!("{name}, client memory"), memory_mb, "MB", MEMORY))?;
        Ok(peer)
    }

    fn push_to_two(&self, peer: f64, reporter: &mut Reporter) -> Result<()> {
        self.build_image()?;
        let name = format!("image push of {} MB, with a copy on a second node", self.size(200));
        let seconds = self.jaco(&["image", "push", "app"])?.time.as_secs_f64();
        let figure = alone(name, seconds, "s", Goal::None);
        reporter.record(&Figure { peer: Some((Self::LOAD, peer)), ..figure })
    }

    fn apply_file(&self, cluster: &Jaco, reporter: &mut Reporter) -> Result<()> {
        let (project, size) = (self.laptop.host().data_dir().join("files"), self.size(250));
        fs::create_dir_all(&project)?;
        let mut bytes = File::open("/dev/urandom")?.take(size as u64 * 1_000_000);
        io::copy(&mut bytes, &mut File::create(project.join("large"))?)?;
        let app = json!({ "image": PROBE_IMAGE, "pull_policy": "never", "volumes": ["./large:/large:ro"] });
        fs::write(project.join("compose.yaml"), json!({ "services": { "app": app } }).to_string())?;
        let (path, daemon) = (project.display().to_string(), cluster.pids()[0]);
        reset_peak(daemon)?;
        let first = self.jaco(&["apply", "--detach", &path])?;
        let again = self.jaco(&["apply", "--detach", &path])?;
        let memory_mb = first.memory_mb.max(again.memory_mb);
        [
            ("", first.time.as_secs_f64(), "s", Goal::None),
            (", unchanged", again.time.as_secs_f64(), "s", Goal::None),
            (", client memory", memory_mb, "MB", MEMORY),
            (", daemon memory", peak_rss_mb(daemon)?, "MB", Goal::None),
        ]
        .into_iter()
        .try_for_each(|(what, value, unit, goal)| {
            reporter.record(&alone(format!("apply of a {size} MB file{what}"), value, unit, goal))
        })
    }

    fn size(&self, full: usize) -> usize {
        if self.is_quick { full / 4 } else { full }
    }

    fn build_image(&self) -> Result<()> {
        self.laptop.host().build_image("app", PROBE_IMAGE, "data", &random(self.size(200))?)?;
        // Flush the build's writes so that they do not slow the transfer down.
        cost_of(&mut Command::new("sync")).map(drop)
    }

    /// Fails unless the node's engine has received the image.
    fn remove_image(&self) -> Result<()> {
        self.node.run_docker(&["rmi", "app"])?;
        cost_of(&mut Command::new("sync")).map(drop)
    }

    fn jaco(&self, args: &[&str]) -> Result<Cost> {
        self.jaco_on(FAR, args)
    }

    fn jaco_on(&self, host: &str, args: &[&str]) -> Result<Cost> {
        let mut command = self.laptop.command(&self.binary);
        cost_of(command.args(["--quiet", "--server", &format!("ssh://{host}")]).args(args))
    }
}

fn alone(name: String, value: f64, unit: &'static str, goal: Goal) -> Figure {
    Figure { name: name.into(), value, unit, peer: None, goal }
}
