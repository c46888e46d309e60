//! `cargo xtask bench recovery`: backups and restores, beside etcd's snapshots and `tar`.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use argh::FromArgs;
use jaco_lab::site::PROBE_IMAGE;
use jaco_lab::{Host, Program};
use serde_json::json;

use super::etcd::Etcd;
use super::jaco::Jaco;
use crate::measure::{Cost, cost_of, median, ms, peak_rss_mb, reset_peak, rss_mb, sleep, timed};
use crate::{Figure, Goal, Reporter, on_lab};

const METHOD: &str = "One node, and one member of etcd on the same disk. An entity is a replica \
    that fits on no node, and a key of etcd with a value of 200 bytes. The content is random bytes \
    in project files, in a cluster of its own. Backups are encrypted, and both programs write to \
    the same disk and sync. A restore ends with a data directory, before the server starts. Times \
    are the median of three rounds for entities, and one round for content. Memory is the peak \
    RSS; that of the daemon is its rise during the backup.";

const RATIO: Goal = Goal::RatioAtMost(1.5);
const MEMORY: Goal = Goal::AtMost(64.0);
const CLIENTS: usize = 64;
/// Of one deployment.
const REPLICAS: usize = 500;
const ENTITY_BYTES: usize = 200;
const FILE_MB: u64 = 250;

/// Back up and restore entities and content, compared with etcdctl and tar.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "recovery")]
pub(crate) struct Recovery {
    /// a tenth of the entities and a quarter of the content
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
    host: &'a Host,
    directory: PathBuf,
    reporter: Reporter,
}

impl Recovery {
    pub(crate) fn run(self, write: bool) -> Result<ExitCode> {
        let reporter = Reporter::new("recovery", self.json, write)?;
        let (counts, files) =
            if self.quick { ([1_000, 10_000], 1) } else { ([10_000, 100_000], 4) };
        on_lab("bench-recovery", self.jaco, 1, |binary, hosts| {
            let (binary, directory) = (binary.to_owned(), hosts[0].data_dir().join("recovery"));
            let mut testbed = Testbed { binary, host: &hosts[0], directory, reporter };
            testbed.entities(counts)?;
            testbed.content(files)?;
            testbed.reporter.finish_section(None, METHOD)
        })?;
        Ok(ExitCode::SUCCESS)
    }
}

impl Testbed<'_> {
    fn entities(&mut self, counts: [usize; 2]) -> Result<()> {
        let hosts = std::slice::from_ref(self.host);
        let (jaco, etcd) = (self.start()?, Etcd::start(&Etcd::fetch()?, hosts)?);
        let (etcdctl, mut filled) = (Program::fetch("etcd-client", "etcdctl")?, 0);
        let mut per_entity = Vec::new();
        for count in counts {
            fill(&jaco, &etcd, filled..count)?;
            filled = count;
            let snapshot = |verb| {
                let _ = fs::remove_dir_all(self.directory.join("default.etcd"));
                let mut command = etcdctl.command();
                command.args(["--endpoints", &etcd.endpoint(), "snapshot", verb, "etcd.db"]);
                command.stderr(Stdio::null());
                cost_of(command.current_dir(&self.directory))
            };
            let backup = self.compare(
                format!("backup of {count} entities"),
                [("", &|| self.backup()), ("etcdctl snapshot save", &|| snapshot("save"))],
            )?;
            let restore = self.compare(
                format!("restore of {count} entities"),
                [("", &|| self.restore()), ("etcdctl snapshot restore", &|| snapshot("restore"))],
            )?;
            per_entity.push((backup.value + restore.value) / count as f64);
            [backup, restore].iter().try_for_each(|figure| self.reporter.record(figure))?;
        }
        let name = "time per entity, of the larger state to the smaller";
        self.reporter.record(&Figure::new(
            name,
            per_entity[1] / per_entity[0],
            "x",
            Goal::AtMost(1.5),
        ))?;
        self.writes_during_backup(&jaco, &format!("{filled} entities")).map(drop)
    }

    fn compare(
        &self,
        name: String,
        sides: [(&'static str, &dyn Fn() -> Result<Cost>); 2],
    ) -> Result<Figure> {
        let mut times = [Vec::new(), Vec::new()];
        for side in [0, 1].repeat(3) {
            times[side].push(ms(sides[side].1()?.time));
        }
        let [value, peer] = times.map(|mut samples| median(&mut samples));
        Ok(Figure { peer: Some((sides[1].0, peer)), ..Figure::new(name, value, "ms", RATIO) })
    }

    fn content(&mut self, files: u64) -> Result<()> {
        let (jaco, size) = (self.start()?, format!("{} MB", files * FILE_MB));
        let project = self.host.data_dir().join("files");
        fs::create_dir_all(&project)?;
        for number in 0..files {
            let mut bytes = File::open("/dev/urandom")?.take(FILE_MB * 1_000_000);
            io::copy(&mut bytes, &mut File::create(project.join(number.to_string()))?)?;
            let volumes =
                [format!("{}:/file:ro", Path::new("../files").join(number.to_string()).display())];
            let app = json!({ "image": PROBE_IMAGE, "pull_policy": "never", "scale": 0, "volumes": volumes });
            jaco.apply(&format!("files-{number}"), json!({ "app": app }), false)?;
        }
        let tar = |script: &str| {
            cost_of(&mut Command::new("sync"))?;
            cost_of(Command::new("sh").args(["-c", script]).current_dir(&self.directory))
        };
        let (packed, unpacked) =
            (tar("tar czf t.tgz -C .. files && sync")?, tar("tar xzf t.tgz && sync")?);
        let (daemon, seconds) = (jaco.pids()[0], |cost: &Cost| cost.time.as_secs_f64());
        reset_peak(daemon)?;
        let (before, backup) = (rss_mb(daemon)?, self.writes_during_backup(&jaco, &size)?);
        let (rise, restore) = (peak_rss_mb(daemon)? - before, self.restore()?);
        let (czf, xzf) =
            (Some(("tar czf", seconds(&packed))), Some(("tar xzf", seconds(&unpacked))));
        for (name, value, unit, peer, goal) in [
            (format!("backup of {size}"), seconds(&backup), "s", czf, RATIO),
            (format!("restore of {size}"), seconds(&restore), "s", czf, RATIO),
            (
                format!("restore of {size}, beside unpacking"),
                seconds(&restore),
                "s",
                xzf,
                Goal::None,
            ),
            (format!("backup of {size}, daemon memory"), rise, "MB", None, MEMORY),
            (format!("backup of {size}, client memory"), backup.memory_mb, "MB", None, MEMORY),
            (format!("restore of {size}, memory"), restore.memory_mb, "MB", None, MEMORY),
        ] {
            self.reporter.record(&Figure { peer, ..Figure::new(name, value, unit, goal) })?;
        }
        Ok(())
    }

    /// Takes a backup while a client writes every 10 ms, and records its slowest write.
    fn writes_during_backup(&mut self, jaco: &Jaco, what: &str) -> Result<Cost> {
        let (mut writer, is_done) = (jaco.writers(1, false)?.remove(0), AtomicBool::new(false));
        let write = || {
            let mut slowest = Duration::ZERO;
            while !is_done.load(Ordering::Relaxed) {
                slowest = slowest.max(timed(|| writer.write())?.0);
                sleep(Duration::from_millis(10));
            }
            Ok::<_, anyhow::Error>(slowest)
        };
        let (backup, slowest) = thread::scope(|scope| {
            let (writes, backup) = (scope.spawn(write), self.backup());
            is_done.store(true, Ordering::Relaxed);
            (backup, writes.join().map_err(|_| anyhow!("the writer panicked")))
        });
        let name = format!("slowest write during a backup of {what}");
        self.reporter.record(&Figure::new(name, ms(slowest??), "ms", Goal::AtMost(1_000.0)))?;
        backup
    }

    /// Starts a cluster with a recovery key.
    fn start(&self) -> Result<Jaco> {
        let _ = fs::remove_dir_all(&self.directory);
        fs::create_dir_all(&self.directory)?;
        let jaco = Jaco::start(&self.binary, std::slice::from_ref(self.host))?;
        jaco.apply_target()?;
        self.jaco(&["cluster", "recovery-key", "create", "--key-file", "key"]).map(|_| jaco)
    }

    fn backup(&self) -> Result<Cost> {
        self.jaco(&["backup", "--output", "backup", "--images", "none"])
    }

    fn restore(&self) -> Result<Cost> {
        let _ = fs::remove_dir_all(self.directory.join("restored"));
        cost_of(&mut Command::new("sync"))?;
        self.jaco(&["restore", "--input", "backup", "--key-file", "key"])
    }

    fn jaco(&self, args: &[&str]) -> Result<Cost> {
        let mut command = self.host.command(&self.binary);
        command
            .env("JACO_SOCKET", self.host.daemon_socket())
            .env("JACO_DATA_DIR", self.directory.join("restored"));
        cost_of(command.current_dir(&self.directory).args(args))
    }
}

/// Adds the entities with these numbers to both stores.
fn fill(jaco: &Jaco, etcd: &Etcd, numbers: std::ops::Range<usize>) -> Result<()> {
    let placement = json!({ "constraints": ["node.labels.nowhere == yes"] });
    let deploy = json!({ "replicas": REPLICAS, "placement": placement });
    let web = json!({ "image": PROBE_IMAGE, "pull_policy": "never", "deploy": deploy });
    for first in numbers.clone().step_by(REPLICAS) {
        jaco.apply(&format!("parked-{first}"), json!({ "web": web }), false)?;
    }
    let client = |first: usize| {
        let (mut put, value) = (etcd.putter()?, "v".repeat(ENTITY_BYTES));
        let mut numbers = numbers.clone().skip(first).step_by(CLIENTS);
        numbers.try_for_each(|number| put(&format!("parked-web-{number}"), &value))
    };
    thread::scope(|scope| {
        let clients = Vec::from_iter((0..CLIENTS).map(|first| scope.spawn(move || client(first))));
        clients
            .into_iter()
            .try_for_each(|client| client.join().map_err(|_| anyhow!("a client panicked"))?)
    })?;
    jaco.settle()?;
    let rows = jaco.api(0)?.get("/v1/replicas")?.as_array().map_or(0, Vec::len);
    ensure!(rows == numbers.end, "{rows} replicas instead of {}", numbers.end);
    Ok(())
}
