//! The nodes that have data, as far as the state records it.
//!
//! [`State::locate`] answers for the data of a slot. It collects the [`Record`]s, and
//! [`Seeker::choose`] decides among them. The scheduler gives the same function the records that
//! its pass has added to, so it places a slot where backups and restores look for the data.
//!
//! Tested by `tests/state/data/groups.rs`, and by `tests/scheduler/data_model.rs` of the scheduler.

mod directories;
mod lost;
mod records;

pub use lost::LostData;

use crate::State;
use jaco_model::NodeId;
use jaco_model::data::DataSource;
use jaco_model::entity::{Part, Slot};

/// The place of a slot's data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    /// On a member, which may be down.
    On(NodeId),
    /// Several nodes have data of its name, and nothing tells which is the slot's.
    Ambiguous(Vec<NodeId>),
    /// On a node that was removed.
    Lost(NodeId),
    /// A member should have it, but reports that a volume is gone.
    Missing(NodeId),
    /// No node has any yet.
    Nowhere,
}

impl Location {
    /// Returns the one node that has or had the data.
    pub fn node(&self) -> Option<&NodeId> {
        match self {
            Location::On(node) | Location::Lost(node) | Location::Missing(node) => Some(node),
            Location::Ambiguous(_) | Location::Nowhere => None,
        }
    }
}

/// A current or removed node that has a volume or directory.
#[derive(Clone, Copy, Debug)]
pub struct Record<'a> {
    pub node: &'a NodeId,
    /// The slot that used it last, if that is known.
    pub owner: Option<&'a Slot>,
}

/// A slot whose data is sought.
#[derive(Clone, Copy, Debug)]
pub struct Seeker<'a> {
    pub slot: &'a Slot,
    /// The node on which it runs or ran last.
    pub home: Option<&'a NodeId>,
    /// No other slot has data of its own under the same name, so any record is this slot's.
    pub is_exclusive: bool,
}

impl Seeker<'_> {
    /// Chooses among the records of one name: that on the slot's home, else one that it owns, else
    /// the only one. The result is `On`, `Ambiguous` or `Nowhere`.
    pub fn choose(&self, records: &[Record<'_>]) -> Location {
        if let Some(at_home) = records.iter().find(|record| Some(record.node) == self.home) {
            return Location::On(at_home.node.clone());
        }
        if let Some(own) = records.iter().find(|record| record.owner == Some(self.slot)) {
            return Location::On(own.node.clone());
        }
        if !self.is_exclusive {
            return Location::Nowhere;
        }
        match records {
            [] => Location::Nowhere,
            [only] => Location::On(only.node.clone()),
            _ => Location::Ambiguous(records.iter().map(|record| record.node.clone()).collect()),
        }
    }
}

impl State {
    /// Returns the place of a slot's parts. The first part with a record decides. If that leaves
    /// the question open, the data is on the slot's home: anonymous and external volumes have no
    /// records.
    pub fn locate(&self, parts: &[(Part, DataSource)], seeker: Seeker<'_>) -> Location {
        let mut all = parts.iter().map(|(_, source)| self.records_of(source));
        let records = all.find(|records| !records.is_empty()).unwrap_or_default();
        let chosen = seeker.choose(&records);
        let member_home = seeker.home.filter(|home| self.nodes.contains_key(*home));
        let Some(node) = chosen.node().or(member_home).cloned() else { return chosen };
        if !self.nodes.contains_key(&node) {
            return Location::Lost(node);
        }
        if parts.iter().any(|(part, source)| self.is_awaited(&source.copy_name(part), &node)) {
            return Location::Missing(node);
        }
        Location::On(node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_home_counts_before_the_owner_and_the_owner_before_an_only_record() {
        let [a, b] = ["a", "b"].map(NodeId::new);
        let slot = &Slot::Index(0);
        let unowned = |node| Record { node, owner: None };
        let records = [unowned(&a), Record { node: &b, owner: Some(slot) }];
        let seeker = Seeker { slot, home: None, is_exclusive: true };

        assert_eq!(Seeker { home: Some(&a), ..seeker }.choose(&records), Location::On(a.clone()));
        assert_eq!(seeker.choose(&records), Location::On(b.clone()));
        assert_eq!(seeker.choose(&records[..1]), Location::On(a.clone()));
        let among_others = Seeker { is_exclusive: false, ..seeker };
        assert_eq!(among_others.choose(&records[..1]), Location::Nowhere);
        let both = Location::Ambiguous(vec![a.clone(), b.clone()]);
        assert_eq!(seeker.choose(&[unowned(&a), unowned(&b)]), both);
    }
}
