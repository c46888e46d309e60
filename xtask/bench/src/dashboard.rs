//! `cargo xtask bench dashboard`: the page's start, and its cost while it stays open.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use argh::FromArgs;
use jaco_lab::site::PROBE_IMAGE;
use jaco_lab::{Browser, Host, Ui};
use serde_json::{Value, json};

use crate::measure::{cpu_seconds, median, sleep};
use crate::raft::jaco::Jaco;
use crate::{Figure, Goal, Reporter, on_lab};

const METHOD: &str = "Three nodes share one machine and run all replicas as containers, in services \
    of ten. Headless Chromium and `jaco ui` run on a fourth host of that machine and use the first \
    node's socket. The page is usable when it has drawn a block for each replica, timed from the \
    navigation with an empty cache. The cost of a view is the CPU time with the view open minus the \
    CPU time without a page, in turns, for the node where that difference is largest. Figures are \
    medians. The deployment's view shows the use of each of its replicas.";

const NODES: u8 = 3;
const LOADS: usize = 7;
const REPLICAS_PER_SERVICE: usize = 10;

/// Measure the dashboard's time to a usable page, and the CPU time of a page that stays open.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "dashboard")]
pub(crate) struct Dashboard {
    /// running replicas, a multiple of ten (default 500)
    #[argh(option, default = "500")]
    replicas: usize,
    /// deployments that share them (default 10)
    #[argh(option, default = "10")]
    deployments: usize,
    /// seconds of each CPU measurement (default 30)
    #[argh(option, default = "30")]
    seconds: u64,
    /// repetitions of each CPU measurement (default 3)
    #[argh(option, default = "3")]
    rounds: usize,
    /// also write the figures to this file
    #[argh(option)]
    json: Option<PathBuf>,
    /// a jaco binary to measure instead of a fresh release
    #[argh(option)]
    jaco: Option<PathBuf>,
}

impl Dashboard {
    pub(crate) fn run(self, write: bool) -> Result<ExitCode> {
        ensure!(
            self.replicas > 0
                && self.replicas.is_multiple_of(self.deployments * REPLICAS_PER_SERVICE),
            "--replicas must be a multiple of ten times --deployments"
        );
        ensure!(self.seconds > 0 && self.rounds > 0, "--seconds and --rounds must be at least 1");
        let mut reporter = Reporter::new("dashboard", self.json.clone(), write)?;
        on_lab("bench-dashboard", self.jaco.clone(), NODES + 1, |binary, hosts| {
            let (laptop, nodes) = hosts.split_last().context("no hosts")?;
            let cluster = Jaco::start(binary, nodes)?;
            self.deploy(&cluster)?;
            let mut jaco = laptop.command(binary);
            let mut ui = Ui::start(jaco.env("JACO_SOCKET", nodes[0].daemon_socket()))?;
            let mut browser = Browser::start(laptop, "bench.js")?;
            reporter.record(&self.load_time(&mut browser, &mut ui)?)?;
            let costs = self.costs(&mut browser, &mut ui, &processes(&cluster, nodes)?)?;
            costs.iter().try_for_each(|figure| reporter.record(figure))
        })?;
        reporter.finish_section(None, METHOD)?;
        Ok(ExitCode::SUCCESS)
    }

    fn deploy(&self, cluster: &Jaco) -> Result<()> {
        let service = json!({
            "image": PROBE_IMAGE,
            "pull_policy": "never",
            "deploy": { "replicas": REPLICAS_PER_SERVICE },
        });
        let count = self.replicas / self.deployments / REPLICAS_PER_SERVICE;
        let services = (0..count).map(|number| (format!("service{number}"), service.clone()));
        let services = Value::Object(services.collect());
        for number in 0..self.deployments {
            cluster.apply(&format!("app{number}"), services.clone(), true)?;
        }
        cluster.settle()
    }

    fn load_time(&self, browser: &mut Browser, ui: &mut Ui) -> Result<Figure> {
        let mut times = Vec::new();
        for _ in 0..LOADS {
            let took = browser.call("load", json!([ui.address()?, self.replicas]))?;
            times.push(took.as_f64().context("no time")?);
        }
        let name = format!("navigation to a usable page, {} replicas", self.replicas);
        Ok(Figure::new(name, median(&mut times), "ms", Goal::AtMost(1_000.0)))
    }

    /// `pids` are those of the daemons, then those of the engines.
    fn costs(&self, browser: &mut Browser, ui: &mut Ui, pids: &[u32]) -> Result<Vec<Figure>> {
        let (mut overview, mut deployment) = (Vec::new(), Vec::new());
        for _ in 0..self.rounds {
            browser.call("close", json!([]))?;
            let closed = self.cpu_percent(pids)?;
            let added = || -> Result<Vec<f64>> {
                let open = self.cpu_percent(pids)?;
                Ok(open.iter().zip(&closed).map(|(open, closed)| open - closed).collect())
            };
            browser.call("load", json!([ui.address()?, self.replicas]))?;
            overview.push(added()?);
            browser.call("showDeployment", json!(["app0"]))?;
            deployment.push(added()?);
        }
        let share = self.replicas / self.deployments;
        let views = [
            (format!("first screen with {} replicas", self.replicas), overview),
            (format!("deployment with {share} of them"), deployment),
        ];
        let mut figures = Vec::new();
        for (view, rounds) in views {
            for (process, first, goal) in
                [("daemon", 0, Goal::AtMost(1.0)), ("dockerd", NODES, Goal::None)]
            {
                let of_node = |node: u8| {
                    median(&mut Vec::from_iter(rounds.iter().map(|round| round[usize::from(node)])))
                };
                let largest = (first..first + NODES).map(of_node).fold(f64::MIN, f64::max);
                let name = format!("{view}, added cpu of a {process}");
                figures.push(Figure::new(name, largest, "% of a core", goal));
            }
        }
        Ok(figures)
    }

    fn cpu_percent(&self, pids: &[u32]) -> Result<Vec<f64>> {
        let before = pids.iter().map(|&pid| cpu_seconds(pid)).collect::<Result<Vec<_>>>()?;
        sleep(Duration::from_secs(self.seconds));
        let percent = |(&pid, before): (&u32, f64)| {
            Ok((cpu_seconds(pid)? - before) / self.seconds as f64 * 100.0)
        };
        pids.iter().zip(before).map(percent).collect()
    }
}

fn processes(cluster: &Jaco, nodes: &[Host]) -> Result<Vec<u32>> {
    let engines = nodes.iter().map(|node| Ok(node.engine_pid()?.try_into()?));
    cluster.pids().into_iter().map(Ok).chain(engines).collect()
}
