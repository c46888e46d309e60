//! Validates incoming raft messages, because raft-rs panics on some protocol violations.
//!
//! The transport has already authenticated the peer and checked `from` against its certificate.

use raft::eraftpb::{Message, MessageType};
use raft::{Raft, StateRole, Storage};

use crate::convert::{check_entry, members_from_pb};

/// Upper bound on terms and indexes: unreachable in practice, and low enough to rule out overflow.
const COUNT_MAX: u64 = u64::MAX >> 8;

/// Checks `message` against this member's state. The error describes the violation.
pub(crate) fn check<S: Storage>(message: &Message, raft: &Raft<S>) -> Result<(), &'static str> {
    if message.to != raft.id {
        return Err("addressed to another member");
    }
    if message.from == raft::INVALID_ID || message.from == raft.id {
        return Err("an invalid sender id");
    }
    // raft-rs treats term 0 as a local message, and would overflow on a huge term.
    if message.term == 0 || message.term > COUNT_MAX {
        return Err("an impossible term");
    }
    let Some(kind) = MessageType::from_i32(message.msg_type) else {
        return Err("unknown message type");
    };
    // raft-rs does not inspect the content of messages from an older term.
    let is_stale = message.term < raft.term;
    match kind {
        MessageType::MsgAppend if is_stale => Ok(()),
        MessageType::MsgAppend => check_append(message, raft),
        MessageType::MsgHeartbeat if message.commit > COUNT_MAX => {
            Err("an impossible commit index")
        }
        MessageType::MsgHeartbeat => Ok(()),
        MessageType::MsgSnapshot => check_snapshot(message),
        // Only a leader counts acknowledgements, and within its term its log only grows.
        MessageType::MsgAppendResponse if is_stale || raft.state != StateRole::Leader => Ok(()),
        MessageType::MsgAppendResponse => check_acknowledgement(message, raft),
        MessageType::MsgTimeoutNow => check_leader_transfer(message, raft),
        // Vote requests are sent only after the log is durable, so this vote is unsolicited.
        // raft-rs would become leader and panic on the unpersisted entries.
        MessageType::MsgRequestVoteResponse
            if raft.state == StateRole::Candidate && !is_log_persisted(raft) =>
        {
            Err("an unsolicited vote")
        }
        // raft-rs cannot send a rejection in term 0, and such a new member's vote is not counted.
        MessageType::MsgRequestPreVote if raft.term == 0 => {
            Err("a pre-vote request to a member in term 0")
        }
        MessageType::MsgRequestVote
        | MessageType::MsgRequestPreVote
        | MessageType::MsgRequestVoteResponse
        | MessageType::MsgRequestPreVoteResponse
        | MessageType::MsgHeartbeatResponse => Ok(()),
        MessageType::MsgHup
        | MessageType::MsgBeat
        | MessageType::MsgPropose
        | MessageType::MsgUnreachable
        | MessageType::MsgSnapStatus
        | MessageType::MsgCheckQuorum
        | MessageType::MsgTransferLeader
        | MessageType::MsgReadIndex
        | MessageType::MsgReadIndexResp => Err("a message type that peers do not use"),
    }
}

/// Detects a disk that was restored from an older copy, and returns the acknowledged index.
///
/// The commit index in a raft heartbeat never exceeds what the follower acknowledged in that term,
/// so it can be past the end of the log only if entries were lost.
pub(crate) fn detect_rollback<S: Storage>(message: &Message, raft: &Raft<S>) -> Option<u64> {
    let is_heartbeat = message.get_msg_type() == MessageType::MsgHeartbeat;
    let is_beyond = message.commit > raft.raft_log.last_index();
    (is_heartbeat && message.term >= raft.term && is_beyond).then_some(message.commit)
}

fn check_append<S: Storage>(message: &Message, raft: &Raft<S>) -> Result<(), &'static str> {
    let mut index = message.index;
    let mut term = message.log_term;
    // Every log starts with a snapshot, so entry 1 is never sent. raft-rs would treat term 0 as
    // matching any index past the end of its log.
    if index == 0 || term == 0 {
        return Err("entries after an impossible position");
    }
    for entry in &message.entries {
        if index.checked_add(1) != Some(entry.index) {
            return Err("entries with gaps");
        }
        if entry.term < term || entry.term > message.term {
            return Err("entries with impossible terms");
        }
        check_entry(entry)?;
        index = entry.index;
        term = entry.term;
        let is_committed = entry.index <= raft.raft_log.committed;
        let own = raft.raft_log.term(entry.index).ok();
        // Compacted entries have no known term, and raft-rs does not compare them either.
        if is_committed && own.is_some_and(|own| own != 0 && own != entry.term) {
            return Err("entries that contradict committed ones");
        }
    }
    Ok(())
}

fn check_acknowledgement<S: Storage>(
    message: &Message,
    raft: &Raft<S>,
) -> Result<(), &'static str> {
    if message.index.max(message.reject_hint) > raft.raft_log.last_index() {
        return Err("acknowledges more than was sent");
    }
    // Followers never request snapshots; the leader decides when to send one.
    if message.request_snapshot != raft::INVALID_INDEX {
        return Err("a snapshot request");
    }
    Ok(())
}

fn check_leader_transfer<S: Storage>(
    message: &Message,
    raft: &Raft<S>,
) -> Result<(), &'static str> {
    if message.term < raft.term {
        return Ok(());
    }
    // After a pre-vote or a restart, a member has the term but not the leader's id.
    let may_lead = raft.leader_id == raft::INVALID_ID || raft.leader_id == message.from;
    if !may_lead || message.term != raft.term {
        return Err("a leadership transfer from a non-leader");
    }
    // A sole voter would win immediately, with entries that are not yet durable.
    if raft.prs().is_singleton() && !is_log_persisted(raft) {
        return Err("a leadership transfer to the only voter");
    }
    Ok(())
}

fn is_log_persisted<S: Storage>(raft: &Raft<S>) -> bool {
    raft.raft_log.persisted == raft.raft_log.last_index()
}

fn check_snapshot(message: &Message) -> Result<(), &'static str> {
    let metadata = message.get_snapshot().get_metadata();
    if metadata.index == 0
        || metadata.index > COUNT_MAX
        || metadata.term == 0
        || metadata.term > message.term
    {
        return Err("a snapshot at an impossible position");
    }
    match members_from_pb(metadata.get_conf_state()) {
        Some(members) if members.is_valid() => Ok(()),
        _ => Err("a snapshot with an invalid member list"),
    }
}
