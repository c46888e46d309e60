//! [`Listings`]: selects among the repositories that have backups of the same data.
//!
//! A service is backed up to its own repository, or while it is a member to the project's. Each
//! numbers its backups by itself, so only times compare those of two.

use super::listing::{Listing, ambiguous};
use super::times::At;
use jaco_endpoints::not_found;
use jaco_model::catalog::Selection;
use jaco_model::entity::{Backup, GroupKey, Part, PartKind, Slot};
use jaco_model::{Fault, ServiceName};
use jaco_state::DataGroup;
use std::collections::BTreeSet;

/// The backups of a data group in a target, and those that its services had in other groups.
#[derive(Debug)]
pub struct Listings {
    pub own: Listing,
    pub earlier: Vec<Listing>,
}

impl Listings {
    pub fn iter(&self) -> impl Iterator<Item = &Listing> {
        std::iter::once(&self.own).chain(&self.earlier)
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut Listing> {
        std::iter::once(&mut self.own).chain(&mut self.earlier)
    }

    /// Returns the list in which [`Listing::select`] finds the backup, or else the group's own.
    pub fn choose(self, id: Option<&str>, at: Option<At>) -> Result<Listing, Fault> {
        let by_time = self.position_of_latest(|listing| listing.select(None, at).ok());
        let position = self.position_of_id(id)?.or(by_time);
        Ok(self.take(position))
    }

    /// Like [`Listings::choose`], for all data of a project's group. The backup of a single service
    /// is chosen only by its id.
    pub fn choose_whole(mut self, id: Option<&str>, at: Option<At>) -> Result<Listing, Fault> {
        if let Some(position) = self.position_of_id(id)? {
            return Ok(self.take(Some(position)));
        }
        let own = self.own.select(id, at).ok().map(|backup| backup.time);
        self.earlier
            .retain(|other| other.select(id, at).is_ok_and(|backup| Some(backup.time) > own));
        let Some(first) = self.earlier.first() else { return Ok(self.own) };
        let names = Vec::from_iter(self.earlier.iter().map(|other| other.group.to_string()));
        let Listing { target, group, .. } = &self.own;
        let finding = if own.is_some() {
            format!("later backups than this one of {group}, of")
        } else {
            format!("no such backup of {group}, only those of")
        };
        let message = format!("target {target} has {finding} {}", names.join(", "));
        let hint = format!("name one service, as in `jaco volume restore {}`", first.group);
        let fault = not_found("backup", &group.to_string(), message).with("hint", hint);
        if own.is_none() {
            return Err(fault);
        }
        self.own.rivals.push(fault);
        Ok(self.own)
    }

    /// Returns the list with the latest files, or else the first that has anything.
    pub fn choose_latest_files(self) -> Listing {
        let any = self.iter().position(|listing| !listing.is_empty());
        let position = self.position_of_latest(Listing::latest_with_files).or(any);
        self.take(position)
    }

    fn position_of_id(&self, id: Option<&str>) -> Result<Option<usize>, Fault> {
        let Some(id) = id else { return Ok(None) };
        let mut positions = Vec::new();
        for (position, listing) in self.iter().enumerate() {
            let matches = listing.catalog.backups.iter().filter(|backup| backup.id.starts_with(id));
            // Local backups of unchanged files have one id.
            let ids = BTreeSet::from_iter(matches.map(|backup| &backup.id));
            positions.extend(ids.into_iter().map(|_| position));
        }
        if positions.len() > 1 {
            return Err(ambiguous(id, positions.len()));
        }
        Ok(positions.pop())
    }

    fn position_of_latest(&self, candidate: impl Fn(&Listing) -> Option<&Backup>) -> Option<usize> {
        let rank = |(position, listing): (usize, &Listing)| {
            let time = candidate(listing)?.time;
            // A wrong clock must not let an earlier repository hide the one in use for good.
            let is_own = position == 0;
            Some((is_own || time <= listing.now, time, is_own, position))
        };
        self.iter().enumerate().filter_map(rank).max().map(|(.., position)| position)
    }

    fn take(mut self, position: Option<usize>) -> Listing {
        match position {
            None | Some(0) => self.own,
            Some(position) => {
                Listing { rivals: self.own.rivals, ..self.earlier.swap_remove(position - 1) }
            }
        }
    }
}

/// Returns the groups in which the services of the group `key` may have been backed up earlier.
pub fn earlier_keys(key: &GroupKey, services: &[ServiceName]) -> Vec<GroupKey> {
    if key.is_project() {
        key.with_other_services(services)
    } else if replica_of(key).is_some() && !services.is_empty() {
        vec![GroupKey::of_project(key.deployment.clone())]
    } else {
        Vec::new()
    }
}

/// Selects the data of a group or subgroup in the backups of a project.
pub fn selection_of(group: &DataGroup) -> Selection {
    let key_of = |part: &Part| match &part.kind {
        PartKind::Volume(key) => Some(key.clone()),
        PartKind::Anonymous | PartKind::Directory => None,
    };
    let volumes = group.parts.iter().filter_map(|(part, _)| key_of(part)).collect();
    Selection { services: group.services.clone(), volumes, replica: replica_of(&group.key) }
}

/// Returns `None` for a project's group, which has all replicas, and for a global service.
pub fn replica_of(key: &GroupKey) -> Option<u32> {
    match key.slot {
        Slot::Index(index) if !key.is_project() => Some(index),
        Slot::Index(_) | Slot::Node(_) => None,
    }
}
