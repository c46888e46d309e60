//! Checks sender, recipient and type of incoming raft messages.

use jaco_raft_core::decode_message;
use jaco_raft_core::eraftpb::{Message, MessageType};

/// The kind of connection on which a message arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Channel {
    Messages,
    Snapshot,
}

/// Decodes a message and checks that it is from `from` and addressed to `to`.
///
/// This binds the sender to its certificate. The raft core validates terms and indexes.
pub(super) fn accept(
    bytes: &[u8],
    from: u64,
    to: u64,
    channel: Channel,
) -> Result<Message, &'static str> {
    let message = decode_message(bytes).map_err(|_| "a raft message that does not parse")?;
    if message.from != from {
        return Err("a raft message with a forged sender");
    }
    if message.to != to {
        return Err("a raft message for another member");
    }
    let kind = MessageType::from_i32(message.msg_type).ok_or("a raft message of unknown kind")?;
    if !is_allowed_on(kind, channel) {
        return Err("a raft message type that this connection does not allow");
    }
    Ok(message)
}

fn is_allowed_on(kind: MessageType, channel: Channel) -> bool {
    match kind {
        MessageType::MsgAppend
        | MessageType::MsgAppendResponse
        | MessageType::MsgRequestVote
        | MessageType::MsgRequestVoteResponse
        | MessageType::MsgRequestPreVote
        | MessageType::MsgRequestPreVoteResponse
        | MessageType::MsgHeartbeat
        | MessageType::MsgHeartbeatResponse
        | MessageType::MsgTimeoutNow => channel == Channel::Messages,
        MessageType::MsgSnapshot => channel == Channel::Snapshot,
        // These are local to raft-rs, or would bypass the checks on forwarded calls.
        MessageType::MsgHup
        | MessageType::MsgBeat
        | MessageType::MsgPropose
        | MessageType::MsgUnreachable
        | MessageType::MsgSnapStatus
        | MessageType::MsgCheckQuorum
        | MessageType::MsgTransferLeader
        | MessageType::MsgReadIndex
        | MessageType::MsgReadIndexResp => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_raft_core::encode_message;

    fn bytes(kind: i32, from: u64, to: u64) -> Vec<u8> {
        encode_message(&Message { msg_type: kind, from, to, ..Message::default() })
    }

    #[test]
    fn only_kinds_that_peers_send_pass() {
        let passed: Vec<i32> = (-1..40)
            .filter(|kind| accept(&bytes(*kind, 1, 2), 1, 2, Channel::Messages).is_ok())
            .collect();
        let expected = [
            MessageType::MsgAppend,
            MessageType::MsgAppendResponse,
            MessageType::MsgRequestVote,
            MessageType::MsgRequestVoteResponse,
            MessageType::MsgHeartbeat,
            MessageType::MsgHeartbeatResponse,
            MessageType::MsgTimeoutNow,
            MessageType::MsgRequestPreVote,
            MessageType::MsgRequestPreVoteResponse,
        ];
        let mut expected = expected.map(|kind| kind as i32);
        expected.sort_unstable();
        assert_eq!(passed, expected);
        let alone: Vec<i32> = (-1..40)
            .filter(|kind| accept(&bytes(*kind, 1, 2), 1, 2, Channel::Snapshot).is_ok())
            .collect();
        assert_eq!(alone, [MessageType::MsgSnapshot as i32]);
    }

    #[test]
    fn sender_and_addressee_are_bound() {
        let kind = MessageType::MsgHeartbeat as i32;
        for (from, to) in [(3, 2), (0, 2), (2, 2), (1, 1), (1, 0)] {
            assert!(
                accept(&bytes(kind, from, to), 1, 2, Channel::Messages).is_err(),
                "{from} {to}"
            );
        }
    }
}
