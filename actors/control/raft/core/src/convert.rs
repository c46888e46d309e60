//! Conversions to and from the protobuf types of raft-rs.

use prost_raft::{DecodeError, Message as _};
use raft::eraftpb::{
    ConfChange, ConfChangeTransition, ConfChangeType, ConfChangeV2, ConfState, Entry, EntryType,
    Message,
};

use crate::durable::Members;
use crate::input::MemberChange;

pub fn encode_message(message: &Message) -> Vec<u8> {
    message.encode_to_vec()
}

/// Decodes a raft message. The core validates its content later.
pub fn decode_message(bytes: &[u8]) -> Result<Message, DecodeError> {
    Message::decode(bytes)
}

/// Checks that raft-rs can apply this entry without panicking.
pub(crate) fn check_entry(entry: &Entry) -> Result<(), &'static str> {
    match EntryType::from_i32(entry.entry_type) {
        Some(EntryType::EntryNormal) => Ok(()),
        Some(EntryType::EntryConfChange) => decode_change_v1(&entry.data).map(drop),
        Some(EntryType::EntryConfChangeV2) => decode_change_v2(&entry.data).map(drop),
        None => Err("an entry of unknown type"),
    }
}

pub(crate) fn decode_change_v1(bytes: &[u8]) -> Result<ConfChange, &'static str> {
    let change = ConfChange::decode(bytes).map_err(|_| "an unreadable membership change")?;
    check_kinds([change.change_type])?;
    Ok(change)
}

/// Empty bytes are legal here: they mean "leave the joint configuration".
pub(crate) fn decode_change_v2(bytes: &[u8]) -> Result<ConfChangeV2, &'static str> {
    let change = ConfChangeV2::decode(bytes).map_err(|_| "an unreadable membership change")?;
    check_kinds(change.changes.iter().map(|single| single.change_type))?;
    match ConfChangeTransition::from_i32(change.transition) {
        Some(_) => Ok(change),
        None => Err("a membership change of unknown kind"),
    }
}

/// Rejects unknown change types, on which raft-rs panics.
fn check_kinds(kinds: impl IntoIterator<Item = i32>) -> Result<(), &'static str> {
    let is_known = |kind| ConfChangeType::from_i32(kind).is_some();
    if kinds.into_iter().all(is_known) {
        Ok(())
    } else {
        Err("a membership change of unknown kind")
    }
}

/// Applies the membership change in an entry that [`check_entry`] has accepted.
pub(crate) fn change_members(members: &mut Members, entry: &Entry) {
    let changes = if entry.entry_type == EntryType::EntryConfChange as i32 {
        Vec::from_iter(
            decode_change_v1(&entry.data).map(|change| (change.change_type, change.node_id)),
        )
    } else {
        let changes = decode_change_v2(&entry.data).unwrap_or_default().changes;
        changes.iter().map(|change| (change.change_type, change.node_id)).collect()
    };
    for (kind, id) in changes {
        members.voters.retain(|voter| *voter != id);
        members.learners.retain(|learner| *learner != id);
        match ConfChangeType::from_i32(kind) {
            Some(ConfChangeType::AddNode) => members.voters.push(id),
            Some(ConfChangeType::AddLearnerNode) => members.learners.push(id),
            Some(ConfChangeType::RemoveNode) | None => {}
        }
    }
    members.voters.sort_unstable();
    members.learners.sort_unstable();
}

pub(crate) fn change_to_pb(change: MemberChange) -> ConfChange {
    let (kind, node_id) = match change {
        MemberChange::AddLearner(id) => (ConfChangeType::AddLearnerNode, id),
        MemberChange::AddVoter(id) => (ConfChangeType::AddNode, id),
        MemberChange::Remove(id) => (ConfChangeType::RemoveNode, id),
    };
    let mut pb = ConfChange { node_id, ..ConfChange::default() };
    pb.set_change_type(kind);
    pb
}

pub(crate) fn members_to_pb(members: &Members) -> ConfState {
    ConfState {
        voters: members.voters.clone(),
        learners: members.learners.clone(),
        ..ConfState::default()
    }
}

/// `None` for a joint configuration, which this cluster never uses.
pub(crate) fn members_from_pb(conf: &ConfState) -> Option<Members> {
    let is_joint =
        !conf.voters_outgoing.is_empty() || !conf.learners_next.is_empty() || conf.auto_leave;
    if is_joint {
        return None;
    }
    let mut members = Members { voters: conf.voters.clone(), learners: conf.learners.clone() };
    // raft-rs uses unordered sets; sort them to get a deterministic encoding.
    members.voters.sort_unstable();
    members.learners.sort_unstable();
    Some(members)
}
