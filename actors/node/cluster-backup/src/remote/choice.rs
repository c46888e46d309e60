//! Chooses the newest backup of a cluster in a target.
//!
//! Epochs and log indexes say nothing between lineages, since an operator may start over from any
//! backup. Only the owner of a target writes to it, so its lineage is the last. Within a lineage the
//! index decides, because time would prefer the old state of a node that was cut off.

use super::Label;
use jaco_model::entity::Lineage;
use jaco_targets::Owner;

/// The name of a backup, and its label unless its manifest is damaged.
pub(super) type Candidate = (String, Option<Label>);

/// Returns the name of the newest of `all`, which are ordered by time.
pub(super) fn newest<'a>(all: &'a [Candidate], owner: Option<&Owner>) -> Option<&'a str> {
    // A damaged backup may be the newest, so it is not passed over in silence.
    let may_be_owners = |(_, label): &&Candidate| {
        owner.is_some_and(|owner| label.as_ref().is_none_or(|label| label.may_be_of(owner)))
    };
    let (name, last) = all.iter().rfind(may_be_owners).or(all.last())?;
    let Some(last) = last else { return Some(name) };
    let peers = labelled(all).filter(|(_, label)| label.shares_lineage_with(last));
    let furthest = peers.max_by_key(|(_, label)| label.snapshot_index);
    Some(furthest.map_or(name, |(name, _)| name))
}

/// Returns a backup of the same cluster that has a later state than `chosen`, in another lineage.
pub(super) fn rival<'a>(all: &'a [Candidate], chosen: &Label) -> Option<&'a str> {
    let progress = |label: &Label| (label.epoch, label.snapshot_index);
    let own = labelled(all).filter(|(_, label)| label.cluster_id == chosen.cluster_id);
    let (name, furthest) = own.max_by_key(|(_, label)| progress(label))?;
    (progress(furthest) > progress(chosen)).then_some(name)
}

fn labelled(all: &[Candidate]) -> impl Iterator<Item = (&str, &Label)> {
    all.iter().filter_map(|(name, label)| Some((name.as_str(), label.as_ref()?)))
}

impl Label {
    fn may_be_of(&self, owner: &Owner) -> bool {
        self.cluster_id == owner.cluster
            && self.epoch == owner.epoch
            && self.lineage.is_none_or(|lineage| lineage == owner.lineage)
    }

    fn shares_lineage_with(&self, other: &Label) -> bool {
        if self.cluster_id != other.cluster_id || self.epoch != other.epoch {
            return false;
        }
        match (self.lineage, other.lineage) {
            (Some(one), Some(other)) => one == other,
            _ if self.epoch == Lineage::FIRST.epoch => true,
            // Two nodes that keep the same time of a schedule are in one cluster.
            _ => self.due.is_some() && self.due == other.due && self.host != other.host,
        }
    }
}
