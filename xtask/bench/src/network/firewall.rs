//! The firewall: update time and per-packet cost by number of scopes.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use jaco_firewall::{DriverHandle, remove_table};
use jaco_firewall_core::{Change, Effect, Input, Policy, Ruleset, Written, diff, ruleset};
use jaco_kit_core::OpId;

use super::flows::{Kind, Topology};
use super::median;
use super::policy::scopes;
use crate::measure::{ms, percentile, timed};
use crate::netns::Netns;
use crate::{Figure, Goal, Reporter};

pub(super) const METHOD: &str = "Updates are timed from a policy to the kernel's acknowledgement. \
    For the cost per packet, one CPU sends 60,000 datagrams of 64 bytes through a bridge, the \
    firewall and a veth pair. Figures are medians unless named otherwise.";

const MANY: u32 = 2_000;
/// Scope counts at which the per-packet cost is measured.
const COUNTS: [u32; 3] = [1, 100, MANY];
/// Growth of the per-packet cost up to this factor counts as noise.
const FLAT: f64 = 1.1;
/// Number of single-scope updates.
const CHANGES: u32 = 50;
/// Timeout for the kernel's acknowledgement.
const TIMEOUT: Duration = Duration::from_secs(30);

pub(super) fn measure(rounds: u32, reporter: &mut Reporter) -> Result<()> {
    measure_updates(reporter)?;
    measure_packets(rounds, reporter)
}

/// The firewall driver without its core, which would debounce the updates.
struct Firewall {
    driver: DriverHandle,
    inputs: Receiver<Input>,
}

impl Firewall {
    /// Starts the driver in the current thread's network namespace.
    fn new() -> Result<Firewall> {
        let (sender, inputs) = channel();
        let driver = DriverHandle::spawn(move |input| drop(sender.send(input)))?;
        Ok(Firewall { driver, inputs })
    }

    fn write(&self, ruleset: &Arc<Ruleset>) -> Result<Written> {
        self.execute(Effect::Write { op: OpId(1), ruleset: ruleset.clone() })
    }

    fn execute(&self, effect: Effect) -> Result<Written> {
        self.driver.run(effect);
        loop {
            match self.inputs.recv_timeout(TIMEOUT)? {
                Input::Written { result, .. } => return result.map_err(|f| anyhow!("{f:?}")),
                Input::Drifted { .. } => {}
                other => bail!("unexpected: {other:?}"),
            }
        }
    }

    /// Computes and writes an incremental update, and waits for the acknowledgement.
    fn change(&self, from: &Ruleset, to: &Policy, at: Written) -> Result<(Ruleset, Written)> {
        let wanted = ruleset(to);
        let Change::Elements(delta) = diff(from, &wanted) else {
            bail!("the update is not limited to set elements")
        };
        let change = Effect::WriteElements { op: OpId(2), delta, generation: at.generation };
        let written = self.execute(change)?;
        Ok((wanted, written))
    }
}

/// Times incremental and full writes of a large table.
fn measure_updates(reporter: &mut Reporter) -> Result<()> {
    let (mut changes, mut full) = Netns::new()?.run(|| {
        let firewall = Firewall::new()?;
        let (few, more) = (scopes(MANY), scopes(MANY + 1));
        let mut full = Vec::new();
        for _ in 0..5 {
            full.push(timed(|| firewall.write(&Arc::new(ruleset(&few))))?.0);
        }
        let mut installed = ruleset(&few);
        let mut at = firewall.write(&Arc::new(installed.clone()))?;
        let mut changes = Vec::new();
        for number in 0..CHANGES {
            let wanted = if number % 2 == 0 { &more } else { &few };
            let (took, (now, written)) = timed(|| firewall.change(&installed, wanted, at))?;
            (installed, at) = (now, written);
            changes.push(took);
        }
        Ok((changes, full))
    })?;
    let mut put = |name: &'static str, value: Duration, goal| {
        reporter.record(&Figure {
            name: name.into(),
            value: ms(value),
            unit: "ms",
            peer: None,
            goal,
        })
    };
    let change = "firewall: add or remove one of 2,000 scopes";
    put(change, percentile(&mut changes, 0.5), Goal::AtMost(20.0))?;
    put(
        "firewall: add or remove one of 2,000 scopes, slowest of 50",
        percentile(&mut changes, 1.0),
        Goal::None,
    )?;
    let whole = "firewall: write the whole table with 2,000 scopes";
    put(whole, percentile(&mut full, 0.5), Goal::None)
}

/// The cost of a packet under each number of scopes, and without a table.
#[derive(Default)]
struct Costs {
    bare: Vec<f64>,
    by_count: [Vec<f64>; COUNTS.len()],
}

/// Measures the per-packet cost without a table and with each number of scopes.
fn measure_packets(rounds: u32, reporter: &mut Reporter) -> Result<()> {
    let topology = Topology::new()?;
    let tables = COUNTS.map(|count| Arc::new(ruleset(&scopes(count))));
    let mut costs = Kind::ALL.map(|_| Costs::default());
    for round in 0..=rounds {
        topology.router.run(|| Ok(remove_table()?))?;
        // The first round only warms up the ARP table and caches.
        let counts = round > 0;
        for (kind, costs) in Kind::ALL.into_iter().zip(&mut costs) {
            let cost = topology.cost(kind)?;
            costs.bare.extend(counts.then_some(cost));
        }
        for (at, table) in tables.iter().enumerate() {
            let table = table.clone();
            topology.router.run(move || Firewall::new()?.write(&table))?;
            for (kind, costs) in Kind::ALL.into_iter().zip(&mut costs) {
                let cost = topology.cost(kind)?;
                costs.by_count[at].extend(counts.then_some(cost));
            }
        }
    }
    for (kind, costs) in Kind::ALL.into_iter().zip(&mut costs) {
        report(kind, costs, reporter)?;
    }
    Ok(())
}

fn report(kind: Kind, costs: &mut Costs, reporter: &mut Reporter) -> Result<()> {
    let bare = median(&mut costs.bare);
    let [one, ..] = &mut costs.by_count;
    let one = median(one);
    for (count, samples) in COUNTS.into_iter().zip(&mut costs.by_count) {
        let (peer, goal) = match count {
            1 => (("no table", bare), Goal::None),
            _ => (("1 scope", one), Goal::RatioAtMost(FLAT)),
        };
        let name = format!("firewall: {}, scopes: {count}", kind.name()).into();
        let value = median(samples);
        reporter.record(&Figure { name, value, unit: "ns", peer: Some(peer), goal })?;
    }
    Ok(())
}
