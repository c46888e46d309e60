//! [`Mark`]: the progress of a host's reboot, which is stored in labels of its node.
//!
//! A run marks all its hosts first, and removes each mark when that host is done. So a repeat from any
//! machine finds what is left, and a finished run leaves nothing.
//!
//! A repeat takes a host without a mark for done. So the marks are provisional until all are stored.

use jaco_endpoints::view::{ClusterView, LabelNodeRequest, NodeCondition, NodeView};
use std::collections::{BTreeMap, BTreeSet};

/// Its value is the boot id from before the reboot.
const BOOT_ID: &str = "jaco.reboot";
const BEFORE: &str = "jaco.reboot.before";
const PROVISIONAL: &str = "jaco.reboot.provisional";
const ACCEPTED_PREFIX: &str = "jaco.reboot.accepts.";

/// The record of a host that a run has yet to finish.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Mark {
    /// The host has rebooted once it has another one.
    pub(super) boot_id: String,
    /// The availability to return to. It is set when the turn of the host begins.
    pub(super) before: Option<Availability>,
    /// The keys of the gaps that the cluster had before the run, for which no step waits.
    pub(super) accepted: BTreeSet<String>,
}

/// The work that a node takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Availability {
    Active,
    Cordoned,
    /// The drain may be unfinished.
    Drained,
}

impl Mark {
    pub(super) fn of(node: &NodeView) -> Option<Mark> {
        let boot_id = node.labels.get(BOOT_ID)?.clone();
        let before = node.labels.get(BEFORE).and_then(|word| Availability::parse(word));
        let accepted = node.labels.keys().filter_map(|key| key.strip_prefix(ACCEPTED_PREFIX));
        Some(Mark { boot_id, before, accepted: accepted.map(str::to_owned).collect() })
    }

    /// Returns the request that gives a node this mark.
    pub(super) fn storing(&self) -> LabelNodeRequest {
        let mut set = BTreeMap::from([(BOOT_ID.to_owned(), self.boot_id.clone())]);
        for key in &self.accepted {
            set.insert(format!("{ACCEPTED_PREFIX}{key}"), "true".to_owned());
        }
        let mut remove = BTreeSet::new();
        if let Some(before) = self.before {
            set.insert(BEFORE.to_owned(), before.word().to_owned());
        } else {
            remove.insert(BEFORE.to_owned());
        }
        LabelNodeRequest { set, remove }
    }

    /// Returns the request that gives a node this mark provisionally. It also removes the labels that
    /// are left of a reboot that was given up.
    pub(super) fn proposing(&self, node: &NodeView) -> LabelNodeRequest {
        let mut set = self.storing().set;
        set.insert(PROVISIONAL.to_owned(), "true".to_owned());
        let mut remove = removing(node).remove;
        remove.retain(|key| !set.contains_key(key));
        LabelNodeRequest { set, remove }
    }
}

pub(super) fn is_provisional(node: &NodeView) -> bool {
    node.labels.contains_key(PROVISIONAL)
}

/// Returns the request that makes a provisional mark final.
pub(super) fn confirming() -> LabelNodeRequest {
    LabelNodeRequest { set: BTreeMap::new(), remove: BTreeSet::from([PROVISIONAL.to_owned()]) }
}

/// Returns the request that removes the mark of a node.
pub(super) fn removing(node: &NodeView) -> LabelNodeRequest {
    let is_own = |key: &&String| {
        [BOOT_ID, BEFORE, PROVISIONAL].contains(&key.as_str()) || key.starts_with(ACCEPTED_PREFIX)
    };
    let remove = node.labels.keys().filter(is_own).cloned().collect();
    LabelNodeRequest { set: BTreeMap::new(), remove }
}

/// Returns the command with which a user gives up the reboot of a host.
pub(super) fn give_up_command(host: &str) -> String {
    format!("jaco node label {host} {BOOT_ID}-")
}

/// Returns the nodes whose turn has begun.
pub(super) fn begun(view: &ClusterView) -> impl Iterator<Item = &NodeView> {
    view.nodes.iter().filter(|node| Mark::of(node).is_some_and(|mark| mark.before.is_some()))
}

impl Availability {
    pub(super) fn of(node: &NodeView) -> Availability {
        let drains = [NodeCondition::Draining, NodeCondition::Drained];
        if drains.iter().any(|condition| node.conditions.contains(condition)) {
            Availability::Drained
        } else if node.schedulable {
            Availability::Active
        } else {
            Availability::Cordoned
        }
    }

    /// Returns the availability that the user has given a node, whatever a reboot has made of it.
    pub(super) fn intended(node: &NodeView) -> Availability {
        Mark::of(node).and_then(|mark| mark.before).unwrap_or_else(|| Availability::of(node))
    }

    pub(super) fn word(self) -> &'static str {
        match self {
            Availability::Active => "active",
            Availability::Cordoned => "cordoned",
            Availability::Drained => "drained",
        }
    }

    fn parse(word: &str) -> Option<Availability> {
        let all = [Availability::Active, Availability::Cordoned, Availability::Drained];
        all.into_iter().find(|availability| availability.word() == word)
    }
}
