//! Receives raft messages from one peer.

use jaco_wire::peer::Frame;

use crate::transport::dial::Connection;
use crate::transport::frames::ConnectionError;
use crate::transport::raft_filter::{self, Channel};
use crate::transport::shared::Shared;

/// Serves a connection for raft messages until it ends.
pub(super) async fn serve(
    shared: &Shared,
    connection: &mut Connection,
    raft_id: u64,
) -> Result<(), ConnectionError> {
    loop {
        let Frame::Raft(messages) = connection.reader.next().await? else {
            return Err(ConnectionError::UnexpectedFrame("expected raft messages"));
        };
        shared.record_contact(&connection.id.node_id);
        for bytes in &messages {
            match raft_filter::accept(bytes, raft_id, shared.config.raft_id, Channel::Messages) {
                Ok(message) => shared.handler.raft_message(message),
                Err(what) => shared.violation(raft_id, what),
            }
        }
    }
}
