//! `cargo xtask bench files`: applies of many small files over SSH, compared with rsync.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::thread;

use anyhow::{Result, anyhow};
use argh::FromArgs;
use jaco_lab::site::PROBE_IMAGE;
use jaco_lab::{ensure_programs, ensure_ssh_tools};
use serde_json::{Value, json};

use super::{FAR, Testbed};
use crate::images::random;
use crate::measure::{Cost, cost_of, median, peak_rss_mb, reset_peak, timed};
use crate::raft::jaco::Jaco;
use crate::{Figure, Goal, Reporter, on_lab};

const METHOD: &str = "A laptop host reaches a one-node cluster through Debian's sshd, directly and \
    through a relay that adds 50 ms to each round trip. A project has files of 100 to 4,000 random \
    bytes, 100 in each directory, which are in the page cache and some seconds old. `rsync -a` copies \
    them over the same SSH, and returns before they are on the disk. `jaco apply` returns when they \
    are encrypted and synced in the content store, unpacked and synced, and mounted in a container \
    that is ready, with `monitor: 0s`. A first copy is measured once, an unchanged one is the median \
    of three. Memory is the peak RSS. The other deployment is new each time, has one container \
    with a config, and is applied on the node again and again during a first apply; the \
    figure is the slowest of these.";

const COUNTS: [usize; 2] = [5_000, 50_000];
const FILES_PER_DIRECTORY: usize = 100;

/// Apply 5,000 and 50,000 small files over SSH, compared with rsync.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "files")]
pub(crate) struct Files {
    /// a quarter of the files
    #[argh(switch)]
    quick: bool,
    /// also write the figures to this file
    #[argh(option)]
    json: Option<PathBuf>,
    /// a jaco binary to measure instead of a fresh release
    #[argh(option)]
    jaco: Option<PathBuf>,
}

/// A deployment of one container that mounts many files.
struct Project {
    name: String,
    directory: String,
    count: usize,
}

/// The name, value and unit of a figure that must grow no faster than the number of files.
type Growing = (&'static str, f64, &'static str);

impl Files {
    pub(crate) fn run(self, write: bool) -> Result<ExitCode> {
        let mut reporter = Reporter::new("files", self.json, write)?;
        ensure_ssh_tools()?;
        ensure_programs(&[("rsync", "rsync")])?;
        on_lab("bench-files", self.jaco, 2, |binary, hosts| {
            let testbed = Testbed::new(binary, &hosts[1], &hosts[0], self.quick)?;
            let [few, many] = COUNTS.map(|count| testbed.size(count));
            // Nothing is removed before the end, because ext4 is slow to reuse inodes.
            let project = |name: &str, count| Project::new(hosts[1].data_dir(), name, count);
            let near = [project("near-few", few)?, project("near-many", many)?];
            let far = [project("far-few", few)?, project("far-many", many)?];
            let disturbing = project("disturbing", many)?;
            let (cluster, direct) =
                (Jaco::start(binary, &hosts[..1])?, hosts[0].name().to_string());
            testbed.compare(&cluster, &near, (&direct, "direct"), &mut reporter)?;
            testbed.compare(&cluster, &far, (FAR, "50 ms"), &mut reporter)?;
            testbed.disturb(&cluster, &disturbing, &direct, &mut reporter)
        })?;
        reporter.finish_section(None, METHOD)?;
        Ok(ExitCode::SUCCESS)
    }
}

impl Project {
    fn new(parent: &Path, name: &str, count: usize) -> Result<Project> {
        let directory = parent.join(name);
        for first in (0..count).step_by(FILES_PER_DIRECTORY) {
            let (inner, bytes) = (directory.join(format!("site/{first}")), random(1)?);
            fs::create_dir_all(&inner)?;
            for (number, bytes) in (first..count).take(FILES_PER_DIRECTORY).zip(bytes.chunks(4_000))
            {
                fs::write(
                    inner.join(format!("{number}.js")),
                    &bytes[..100 + number * 7_919 % 3_901],
                )?;
            }
        }
        let app = service("volumes", json!(["./site:/site:ro"]));
        let compose = json!({ "name": name, "services": { "app": app } });
        fs::write(directory.join("compose.yaml"), compose.to_string())?;
        Ok(Project { name: name.to_owned(), directory: directory.display().to_string(), count })
    }
}

impl Testbed<'_> {
    /// Measures a small and a large project over one link: an SSH host, and its name in figures.
    fn compare(
        &self,
        cluster: &Jaco,
        [few, many]: &[Project; 2],
        link: (&str, &str),
        reporter: &mut Reporter,
    ) -> Result<()> {
        let small = self.copy(cluster, few, link, reporter)?;
        let large = self.copy(cluster, many, link, reporter)?;
        for ((what, value, unit), (_, peer, _)) in large.into_iter().zip(small) {
            let name = format!("{} files, {}, growth of {what}", many.count, link.1);
            let figure = Figure::new(name, value, unit, Goal::RatioAtMost(10.0));
            reporter.record(&Figure { peer: Some(("a tenth of the files", peer)), ..figure })?;
        }
        Ok(())
    }

    fn copy(
        &self,
        cluster: &Jaco,
        project: &Project,
        (host, link): (&str, &str),
        reporter: &mut Reporter,
    ) -> Result<[Growing; 4]> {
        let paths =
            [format!("{}/site", project.directory), format!("{host}:/srv/{}", project.name)];
        let rsync = || cost_of(self.laptop.command("rsync").arg("-a").args(&paths));
        let (peers, _) = first_and_unchanged(&rsync)?;
        let daemon = cluster.pids()[0];
        reset_peak(daemon)?;
        let (own, client_mb) = first_and_unchanged(&|| self.apply(project, host))?;
        for (what, value, peer) in [("first", own[0], peers[0]), ("unchanged", own[1], peers[1])] {
            let name = format!("{} files, {link}, {what} apply", project.count);
            let figure = Figure::new(name, value, "s", Goal::RatioAtMost(2.0));
            reporter.record(&Figure { peer: Some(("rsync -a", peer)), ..figure })?;
        }
        Ok([
            ("the first apply", own[0], "s"),
            ("the unchanged apply", own[1], "s"),
            ("client memory", client_mb, "MB"),
            ("daemon memory", peak_rss_mb(daemon)?, "MB"),
        ])
    }

    /// Applies other deployments during the first apply of a project.
    fn disturb(
        &self,
        cluster: &Jaco,
        project: &Project,
        host: &str,
        reporter: &mut Reporter,
    ) -> Result<()> {
        let mut number = 0;
        let mut other = || -> Result<f64> {
            number += 1;
            let name = format!("other-{number}");
            let app = service("configs", json!(["own"]));
            let compose =
                json!({ "services": { "app": app }, "configs": { "own": { "content": name } } });
            Ok(timed(|| cluster.apply_compose(&name, compose, true))?.0.as_secs_f64())
        };
        let (alone, mut slowest) = (median(&mut [other()?, other()?, other()?]), 0_f64);
        thread::scope(|scope| {
            let large = scope.spawn(|| self.apply(project, host));
            while !large.is_finished() {
                slowest = slowest.max(other()?);
            }
            large.join().map_err(|_| anyhow!("the apply has panicked"))?
        })?;
        let name = format!("apply of another deployment, during that of {} files", project.count);
        let figure = Figure::new(name, slowest, "s", Goal::RatioAtMost(2.0));
        reporter.record(&Figure { peer: Some(("on an idle node", alone)), ..figure })
    }

    fn apply(&self, project: &Project, host: &str) -> Result<Cost> {
        self.jaco_on(host, &["apply", &project.directory])
    }
}

/// Returns a service with one more field. Its apply ends as soon as it is ready.
fn service(field: &str, value: Value) -> Value {
    let deploy = json!({ "update_config": { "monitor": "0s" } });
    json!({ "image": PROBE_IMAGE, "pull_policy": "never", "deploy": deploy, field: value })
}

/// Returns the seconds of a first and of an unchanged copy, and the peak memory in MB.
fn first_and_unchanged(copy: &dyn Fn() -> Result<Cost>) -> Result<([f64; 2], f64)> {
    // Flush earlier writes so that they do not slow the copy down.
    cost_of(&mut Command::new("sync"))?;
    let costs = [copy()?, copy()?, copy()?, copy()?];
    let [first, mut unchanged @ ..] = costs.each_ref().map(|cost| cost.time.as_secs_f64());
    Ok((
        [first, median(&mut unchanged)],
        costs.iter().map(|cost| cost.memory_mb).fold(0.0, f64::max),
    ))
}
