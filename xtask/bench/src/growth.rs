//! `cargo xtask bench growth`: how the CPU time of `plan`, `apply` and `status` grows with a file.

mod shapes;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use anyhow::{Context, Result, ensure};
use argh::FromArgs;
use jaco_it::{Node, with_cluster_of};
use jaco_lab::ensure_tools;

use super::measure::{children_cpu_seconds, cpu_seconds};
use super::{DistBuild, Figure, Reporter, given_or_release};
use shapes::{SHAPES, Shape};

/// Compare the CPU time for large compose files of several shapes with that for a tenth of each.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "growth")]
pub(crate) struct Growth {
    /// also write the figures to this file
    #[argh(option)]
    json: Option<PathBuf>,
    /// measure only this shape: plain, volume-chain, one-volume, project, routes, ports, networks,
    /// configs, extends, dependents, dependency-chain or deployed
    #[argh(option, from_str_fn(shape))]
    part: Vec<&'static Shape>,
    /// a jaco binary to measure instead of a fresh release
    #[argh(option)]
    pub(crate) jaco: Option<PathBuf>,
}

const DEPLOYMENT: &str = "growth";

/// The kernel counts hundredths of a second, so a short command is repeated until it has used this.
const SAMPLE_SECONDS: f64 = 2.0;

const METHOD: &str = "Each figure divides the CPU time of client and daemon for a file by that for \
    one with a tenth of its services, on one lab host. A first run of each command is not counted.";

fn shape(name: &str) -> Result<&'static Shape, String> {
    let found = SHAPES.iter().find(|shape| shape.name == name);
    found.ok_or_else(|| format!("unknown part {name}; see --help"))
}

impl Growth {
    pub(crate) fn run(self, recorded: Option<DistBuild>) -> Result<ExitCode> {
        let mut reporter = Reporter::new("growth", self.json, recorded)?;
        let jaco = given_or_release(self.jaco)?;
        let shapes = if self.part.is_empty() { SHAPES.iter().collect() } else { self.part };
        ensure_tools()?;
        with_cluster_of(&jaco, "growth", 1, 0, |cluster| {
            let node = cluster.node(0);
            node.init("growth")?;
            node.add_target(shapes::TARGET, node)?;
            let meter = Meter { jaco: &jaco, node };
            shapes.iter().try_for_each(|shape| meter.compare(shape, &mut reporter))
        })?;
        reporter.finish_section(None, METHOD)?;
        Ok(ExitCode::SUCCESS)
    }
}

struct Meter<'a> {
    jaco: &'a Path,
    node: &'a Node,
}

impl Meter<'_> {
    fn compare(&self, shape: &Shape, reporter: &mut Reporter) -> Result<()> {
        let small = self.costs(shape, shape.size / 10)?;
        let large = self.costs(shape, shape.size)?;
        for ((verb, small), (_, large)) in small.into_iter().zip(large) {
            let name = format!("{verb} of {} services, {}", shape.size, shape.name);
            reporter.record(&Figure {
                peer: Some(("a tenth of them", small)),
                ..Figure::new(name, large, "s of CPU", shape.goal())
            })?;
        }
        Ok(())
    }

    /// Returns the CPU time of each command for a file of `size` services.
    fn costs(&self, shape: &Shape, size: usize) -> Result<Vec<(&'static str, f64)>> {
        let directory = self.node.host().data_dir().join(DEPLOYMENT);
        fs::create_dir_all(&directory)?;
        // JSON is YAML.
        fs::write(directory.join("compose.yaml"), shape.file(size).to_string())?;
        let project = directory.to_str().context("the lab's path is not UTF-8")?;
        let plan = ["plan", project];
        if !shape.is_deployed {
            return Ok(vec![("plan", self.mean_cost(&plan)?)]);
        }
        let apply = ["apply", project, "--detach"];
        self.run(&apply)?;
        self.node.settled_index()?;
        let costs = vec![
            ("second plan", self.mean_cost(&plan)?),
            ("second apply", self.mean_cost(&apply)?),
            ("status", self.mean_cost(&["status", DEPLOYMENT])?),
        ];
        self.run(&["delete", DEPLOYMENT, "--yes"])?;
        Ok(costs)
    }

    fn mean_cost(&self, args: &[&str]) -> Result<f64> {
        let daemon = self.node.process().pid().context("the daemon is not running")?;
        let used = || anyhow::Ok(cpu_seconds(daemon)? + children_cpu_seconds()?);
        // Only a first run uploads the files, and it would weigh more for a command with few repeats.
        self.run(args)?;
        let before = used()?;
        let mut n_runs = 0.0;
        loop {
            self.run(args)?;
            n_runs += 1.0;
            let total = used()? - before;
            if total >= SAMPLE_SECONDS {
                return Ok(total / n_runs);
            }
        }
    }

    /// Runs the client outside the host, because entering that would add to its time.
    fn run(&self, args: &[&str]) -> Result<()> {
        let output =
            Command::new(self.jaco).arg("--socket").arg(self.node.socket()).args(args).output()?;
        // The plan of a file that is too large to apply is complete, but ends with an error.
        let is_too_large = String::from_utf8_lossy(&output.stdout).contains(" is too large: ");
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success() || is_too_large, "{args:?}: {stderr}");
        Ok(())
    }
}
