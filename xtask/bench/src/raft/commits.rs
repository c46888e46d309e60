//! Commit throughput and latency, compared with etcd.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;

use super::etcd::Etcd;
use super::jaco::Jaco;
use super::load::{Samples, Writer, load};
use super::{Bench, disk};
use crate::measure::ms;
use crate::{Figure, Goal, Reporter};

pub(super) const METHOD: &str = "Closed-loop clients send scale requests of about 200 bytes to \
    JACO and puts of 256 bytes to Debian's etcd. Both use TLS between members and run on the \
    same lab hosts, which share one disk. Each is measured twice, alternately.";

/// Cluster sizes to measure.
pub(super) const VOTERS: [usize; 3] = [1, 3, 5];

/// Number of clients in the throughput run.
const CLIENTS: usize = 64;

/// Size of the values written to etcd.
const VALUE_BYTES: usize = 256;

/// etcd and JACO alternate, so that a change in disk or CPU speed affects both.
const ROUNDS: usize = 2;

/// The member that receives the writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Target {
    Leader,
    Follower,
}

/// One cluster under one load.
struct Load {
    clients: usize,
    at: Target,
    samples: Samples,
}

pub(super) fn measure(bench: &Bench, reporter: &mut Reporter) -> Result<()> {
    let etcd = Etcd::fetch()?;
    reporter.record(&disk::sync_cost(bench.hosts(1)?[0].data_dir())?)?;
    for &voters in &bench.voters {
        let (mut theirs, mut ours) = (loads(voters), loads(voters));
        for _ in 0..ROUNDS {
            etcd_round(bench, &etcd, voters, &mut theirs)?;
            if let Some(jaco) = &bench.jaco {
                jaco_round(bench, jaco, voters, &mut ours)?;
            }
        }
        for (ours, theirs) in ours.iter_mut().zip(&mut theirs) {
            let ours = bench.jaco.is_some().then_some(ours);
            for figure in figures(voters, ours, theirs) {
                reporter.record(&figure)?;
            }
        }
    }
    Ok(())
}

/// Returns the loads for a cluster size. A single voter has no follower to write through.
fn loads(voters: usize) -> Vec<Load> {
    let at = [Target::Leader, Target::Follower].into_iter().take(if voters > 1 { 2 } else { 1 });
    at.flat_map(|at| [CLIENTS, 1].map(|clients| Load { clients, at, samples: Samples::default() }))
        .collect()
}

fn etcd_round(bench: &Bench, binary: &Path, voters: usize, loads: &mut [Load]) -> Result<()> {
    let etcd = Etcd::start(binary, bench.hosts(voters)?)?;
    run(loads, bench.length, |clients, at| {
        etcd.writers(clients, VALUE_BYTES, at == Target::Follower)
    })
}

fn jaco_round(bench: &Bench, binary: &Path, voters: usize, loads: &mut [Load]) -> Result<()> {
    let jaco = Jaco::start(binary, bench.hosts(voters)?)?;
    jaco.apply_target()?;
    run(loads, bench.length, |clients, at| jaco.writers(clients, at == Target::Follower))
}

fn run(
    loads: &mut [Load],
    length: Duration,
    writers: impl Fn(usize, Target) -> Result<Vec<Box<dyn Writer>>>,
) -> Result<()> {
    for one in loads {
        one.samples.add(load(writers(one.clients, one.at)?, length)?);
    }
    Ok(())
}

/// Returns the figures of one load, or etcd's figures if JACO was not measured.
fn figures(voters: usize, mut ours: Option<&mut Load>, theirs: &mut Load) -> Vec<Figure> {
    let through = if theirs.at == Target::Follower { ", through a follower" } else { "" };
    let place = if voters == 1 { "1 voter".into() } else { format!("{voters} voters{through}") };
    let (many, clients) = (theirs.clients > 1, theirs.clients);
    let clients = if many { format!("{clients} clients") } else { "one client".to_owned() };
    let whose = if ours.is_some() { "" } else { "etcd: " };
    let name = |what: &str| format!("{whose}{what}, {place}, {clients}");
    let (rate, peer) = (ours.as_ref().map(|ours| ours.samples.rate()), theirs.samples.rate());
    let rate = figure(name("commits per second"), "1/s", rate, peer, Goal::RatioAtLeast(1.0));
    let mut took = |part: f64| {
        let ours = ours.as_deref_mut().map(|ours| ms(ours.samples.percentile(part)));
        let name = name(&format!("commit p{:.0}", part * 100.0));
        // Nobody feels the latency of a single commit.
        let goal = if many { Goal::RatioAtMost(1.0) } else { Goal::None };
        figure(name, "ms", ours, ms(theirs.samples.percentile(part)), goal)
    };
    // One client's rate is just the inverse of its latency.
    if many { vec![rate, took(0.99)] } else { vec![took(0.5), took(0.99)] }
}

/// Returns a figure with etcd as its peer, or etcd's figure alone.
fn figure(name: String, unit: &'static str, value: Option<f64>, peer: f64, goal: Goal) -> Figure {
    Figure {
        name: name.into(),
        value: value.unwrap_or(peer),
        unit,
        peer: value.map(|_| ("etcd", peer)),
        goal: if value.is_some() { goal } else { Goal::None },
    }
}
