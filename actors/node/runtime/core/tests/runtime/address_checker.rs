//! Checks that the core never allocates an address twice, or again within a minute.

use crate::engine::FakeEngine;
use jaco_runtime_core::ContainerPlan;
use std::collections::{BTreeMap, BTreeSet};

/// In milliseconds.
const QUARANTINE: u64 = 60_000;

/// Addresses of the containers that were reported to the current core.
#[derive(Debug, Default)]
pub(crate) struct AddressChecker {
    /// By container.
    held: BTreeMap<String, BTreeSet<String>>,
    /// Release time of each address.
    left: BTreeMap<String, u64>,
}

impl AddressChecker {
    /// Records new and removed containers.
    pub(crate) fn update(&mut self, now: u64, engine: &FakeEngine, reported: &BTreeSet<String>) {
        for id in reported {
            if let Some(container) = engine.containers.get(id) {
                let addresses = container.facts.fixed_addresses.values().cloned().collect();
                self.held.insert(id.clone(), addresses);
            }
        }
        let gone = |id: &&String| !engine.containers.contains_key(*id);
        let gone: Vec<String> = self.held.keys().filter(gone).cloned().collect();
        for id in gone {
            let addresses = self.held.remove(&id).unwrap_or_default();
            self.left.extend(addresses.into_iter().map(|address| (address, now)));
        }
    }

    /// Asserts that the addresses in `plan` are neither in use nor quarantined.
    pub(crate) fn check_plan<'a>(
        &self,
        now: u64,
        engine: &FakeEngine,
        plan: &ContainerPlan,
        others: impl Iterator<Item = &'a ContainerPlan>,
    ) {
        let addresses = |plan: &ContainerPlan| {
            let chosen = plan.endpoints.iter().filter_map(|endpoint| endpoint.address);
            chosen.map(|address| address.to_string()).collect::<BTreeSet<String>>()
        };
        let mine = addresses(plan);
        for other in others.filter(|other| other.instance != plan.instance) {
            let both = addresses(other);
            assert!(mine.is_disjoint(&both), "{} and {}", plan.instance, other.instance);
        }
        for (id, theirs) in &self.held {
            let owner = &engine.containers[id].facts.instance;
            let other = owner.as_ref() != Some(&plan.instance);
            assert!(!other || mine.is_disjoint(theirs), "{} and {id}: {mine:?}", plan.instance);
        }
        for address in mine {
            let left = self.left.get(&address);
            assert!(
                left.is_none_or(|at| *at + QUARANTINE <= now),
                "{address} is quarantined: {left:?}"
            );
        }
    }
}
