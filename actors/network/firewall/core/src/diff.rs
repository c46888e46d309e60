//! Computes the change that turns one ruleset into another.

use crate::types::{Element, Ruleset};
use std::collections::{BTreeMap, BTreeSet};

/// The kind of write that a difference requires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    Nothing,
    /// Only set elements differ; rules and counters are kept.
    Elements(Delta),
    /// The whole table must be replaced.
    Everything,
}

/// Elements to add and to delete, by set name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Delta {
    pub added: BTreeMap<String, BTreeSet<Element>>,
    pub removed: BTreeMap<String, BTreeSet<Element>>,
}

/// Returns the smallest change that turns `installed` into `desired`.
pub fn diff(installed: &Ruleset, desired: &Ruleset) -> Change {
    if !has_same_structure(installed, desired) {
        return Change::Everything;
    }
    let mut delta = Delta::default();
    for (name, desired) in &desired.sets {
        let Some(installed) = installed.sets.get(name) else { continue };
        let without = |a: &BTreeSet<Element>, b: &BTreeSet<Element>| -> BTreeSet<Element> {
            a.difference(b).cloned().collect()
        };
        let added = without(&desired.elements, &installed.elements);
        let removed = without(&installed.elements, &desired.elements);
        if !added.is_empty() {
            delta.added.insert(name.clone(), added);
        }
        if !removed.is_empty() {
            delta.removed.insert(name.clone(), removed);
        }
    }
    if delta.is_empty() { Change::Nothing } else { Change::Elements(delta) }
}

fn has_same_structure(a: &Ruleset, b: &Ruleset) -> bool {
    a.chains == b.chains
        && a.counters == b.counters
        && a.foreign == b.foreign
        && a.sets.len() == b.sets.len()
        && a.sets
            .iter()
            .all(|(name, set)| b.sets.get(name).is_some_and(|other| other.fields == set.fields))
}

impl Delta {
    pub fn is_empty(&self) -> bool {
        self.added.is_empty() && self.removed.is_empty()
    }

    /// Returns the number of added and deleted elements.
    pub fn len(&self) -> usize {
        let count = |of: &BTreeMap<String, BTreeSet<Element>>| of.values().map(BTreeSet::len).sum();
        let added: usize = count(&self.added);
        let removed: usize = count(&self.removed);
        added + removed
    }

    /// Applies the change to `ruleset`, ignoring sets that it does not have.
    pub fn apply(&self, ruleset: &mut Ruleset) {
        for (name, elements) in &self.removed {
            if let Some(set) = ruleset.sets.get_mut(name) {
                set.elements.retain(|element| !elements.contains(element));
            }
        }
        for (name, elements) in &self.added {
            if let Some(set) = ruleset.sets.get_mut(name) {
                set.elements.extend(elements.iter().cloned());
            }
        }
    }
}
