//! Measured load of all nodes, smoothed over five minutes.
//!
//! Followers track it too, so that a new leader has the usage of the replicas that ran on the
//! failed leader.

use jaco_kit_core::{Mono, Now};
use jaco_model::entity::{Desired, Instance, Node};
use jaco_model::load::{Footprint, NodeLoad};
use jaco_model::{NodeId, WallMs};
use jaco_state::{ServiceKey, State};
use std::collections::{BTreeMap, BTreeSet};

/// The time constant of the moving averages.
const WINDOW_MS: u64 = 300_000;

/// Time that a new replica is assumed to need to reach its usual memory use.
const WARM_UP_MS: u64 = 30_000;

/// One percent of a node. Shares are integers, so that results are the same on all architectures.
pub(crate) const PERCENT: u64 = 10_000;

/// Pressure at or above which a node is overloaded.
const OVERLOADED: u64 = 85 * PERCENT;

/// A move must leave its destination below this pressure.
pub(crate) const DESTINATION_CAP: u64 = 75 * PERCENT;

/// Shares of a node's CPU and memory, in parts per million.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Usage {
    pub(crate) cpu: u64,
    pub(crate) memory: u64,
}

impl Usage {
    /// Converts the footprint of a replica to shares of `node`.
    pub(crate) fn of(footprint: Footprint, node: &Node) -> Usage {
        let capacity = &node.facts.capacity;
        Usage {
            cpu: share(footprint.cpu_milli, capacity.cpu_milli),
            memory: share(footprint.memory, capacity.memory),
        }
    }

    pub(crate) fn pressure(self) -> u64 {
        self.cpu.max(self.memory)
    }

    pub(crate) fn plus(self, other: Usage) -> Usage {
        Usage {
            cpu: self.cpu.saturating_add(other.cpu),
            memory: self.memory.saturating_add(other.memory),
        }
    }

    pub(crate) fn minus(self, other: Usage) -> Usage {
        Usage {
            cpu: self.cpu.saturating_sub(other.cpu),
            memory: self.memory.saturating_sub(other.memory),
        }
    }
}

/// The load of one node.
#[derive(Debug)]
pub(crate) struct Gauge {
    pub(crate) average: Usage,
    pub(crate) latest: Usage,
    memory_available: u64,
    services: BTreeMap<ServiceKey, Footprint>,
    sampled: Now,
    stale_at: Mono,
}

impl Gauge {
    /// Returns the lower of the average and the latest pressure. The average alone lags behind a
    /// move and would trigger another one.
    pub(crate) fn sustained(&self) -> u64 {
        self.average.pressure().min(self.latest.pressure())
    }

    /// Returns the pressure with one more replica, using the higher of average and latest sample.
    pub(crate) fn with(&self, replica: Usage) -> u64 {
        self.average.plus(replica).pressure().max(self.latest.plus(replica).pressure())
    }
}

/// Load gauges of all nodes.
#[derive(Debug, Default)]
pub(crate) struct Pressure {
    gauges: BTreeMap<NodeId, Gauge>,
    overloaded: BTreeSet<NodeId>,
}

impl Pressure {
    /// Records a sample. Averages are weighted by time, so a repeated sample does no harm.
    pub(crate) fn record(&mut self, now: Now, node: NodeId, load: NodeLoad) {
        let used = load.memory_total.saturating_sub(load.memory_available);
        let latest =
            Usage { cpu: share(load.cpu_permille, 1_000), memory: share(used, load.memory_total) };
        let before = self.gauge(&node, now.mono);
        let elapsed = before.map_or(0, |before| now.mono.0.saturating_sub(before.sampled.mono.0));
        let old = before.map_or(latest, |before| before.average);
        let services = load.services.into_iter().map(|(deployment, service, mut footprint)| {
            let key = (deployment, service);
            if let Some(old) = before.and_then(|before| before.services.get(&key)) {
                footprint.cpu_milli = smooth(old.cpu_milli, footprint.cpu_milli, elapsed);
            }
            (key, footprint)
        });
        let gauge = Gauge {
            average: Usage {
                cpu: smooth(old.cpu, latest.cpu, elapsed),
                memory: smooth(old.memory, latest.memory, elapsed),
            },
            latest,
            memory_available: load.memory_available,
            services: services.collect(),
            sampled: now,
            stale_at: Mono(now.mono.0.saturating_add(load.interval_ms.saturating_mul(3))),
        };
        if gauge.sustained() >= OVERLOADED {
            self.overloaded.insert(node.clone());
        } else {
            self.overloaded.remove(&node);
        }
        self.gauges.insert(node, gauge);
    }

    /// Drops the gauges of removed nodes.
    pub(crate) fn retain_members(&mut self, state: &State) {
        self.gauges.retain(|node, _| state.nodes.contains_key(node));
        self.overloaded.retain(|node| state.nodes.contains_key(node));
    }

    /// Returns the load of a node, or `None` if three consecutive samples are missing.
    pub(crate) fn gauge(&self, node: &NodeId, now: Mono) -> Option<&Gauge> {
        self.gauges.get(node).filter(|gauge| now <= gauge.stale_at)
    }

    /// Returns the overloaded nodes, highest pressure first.
    pub(crate) fn overloaded(&self, now: Mono) -> Vec<NodeId> {
        let known = |node| Some((self.gauge(node, now)?.sustained(), node));
        let nodes: BTreeSet<_> = self.overloaded.iter().filter_map(known).collect();
        nodes.into_iter().rev().map(|(_, node)| node.clone()).collect()
    }

    /// Returns the last measured footprint of the instance's service, preferably from its own node.
    pub(crate) fn footprint(&self, state: &State, instance: &Instance) -> Option<Footprint> {
        let key = (instance.deployment.clone(), instance.service.clone());
        let on = |node| self.gauges.get(node)?.services.get(&key).copied();
        if let Some(own) = on(&instance.node) {
            return Some(own);
        }
        state.instances_of_service(&key).find_map(|other| on(&other.node))
    }

    /// Returns the available memory of a node in bytes, minus its reserve and the expected use of
    /// replicas that are too new for the last sample. Returns `None` without a recent sample.
    pub(crate) fn free_memory(&self, state: &State, node: &Node, now: Mono) -> Option<u64> {
        let gauge = self.gauge(&node.id, now)?;
        let warm_before = WallMs(gauge.sampled.wall.0.saturating_sub(WARM_UP_MS));
        let incoming = state.instances_on(&node.id).filter(|instance| {
            let is_new = instance.created_at >= warm_before
                || instance.status.started_at.is_none() && !instance.status.state.has_process();
            instance.desired == Desired::Run && is_new
        });
        // A replacement is expected to grow to the size of the lost instance.
        let incoming = incoming.filter_map(|new| {
            let slot = state.instances_of(&new.id.replica);
            slot.filter_map(|instance| self.footprint(state, instance))
                .max_by_key(|footprint| footprint.memory)
        });
        let free = gauge.memory_available.saturating_sub(node.facts.reserved.memory);
        Some(incoming.fold(free, |free, footprint| free.saturating_sub(footprint.memory)))
    }
}

fn share(part: u64, whole: u64) -> u64 {
    let share = u128::from(part) * u128::from(100 * PERCENT) / u128::from(whole.max(1));
    u64::try_from(share).unwrap_or(u64::MAX)
}

/// One step of an exponentially weighted moving average.
fn smooth(old: u64, new: u64, elapsed_ms: u64) -> u64 {
    let sum = old.saturating_mul(WINDOW_MS).saturating_add(new.saturating_mul(elapsed_ms));
    sum / WINDOW_MS.saturating_add(elapsed_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removed_node_is_dropped() {
        let mut pressure = Pressure::default();
        pressure.overloaded.insert("gone".into());
        pressure.retain_members(&State::default());
        assert!(pressure.overloaded.is_empty());
    }
}
