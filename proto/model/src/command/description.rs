//! The description of a command, and the constructors that [`super::Command::describe`] uses.

use crate::NodeId;
use crate::level::Feature;

/// The rules that apply to a command before its handler runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Description<'a> {
    /// The name in messages, equal to the `type` in a log entry.
    pub name: &'static str,
    pub proposer: Proposer<'a>,
    /// The result is stored under the request id, so that a retry takes effect at most once. It is
    /// part of the state hash, so this never changes for a released command.
    pub is_deduplicated: bool,
    /// The newest feature that the command uses; `None` if the floor of levels has all of them.
    pub needs: Option<Feature>,
}

/// The party on whose behalf a peer may forward a command. The leader may propose any command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Proposer<'a> {
    /// A user of the peer.
    User,
    /// The daemon of this node.
    Node(&'a NodeId),
    /// A user of the peer, or the daemon of this node.
    UserOrNode(&'a NodeId),
    /// Only the leader proposes the command. No peer may forward it.
    Leader,
}

/// Describes a command of a user. Clients retry, so it is deduplicated.
pub(super) const fn user(name: &'static str) -> Description<'static> {
    Description { name, proposer: Proposer::User, is_deduplicated: true, needs: None }
}

/// Describes a decision of the leader. Its handler must be idempotent.
pub(super) const fn leader(name: &'static str) -> Description<'static> {
    Description { name, proposer: Proposer::Leader, is_deduplicated: false, needs: None }
}

/// Describes a command of a node about itself. Its handler must be idempotent.
pub(super) const fn node<'a>(name: &'static str, node: &'a NodeId) -> Description<'a> {
    Description { name, proposer: Proposer::Node(node), is_deduplicated: false, needs: None }
}

impl<'a> Description<'a> {
    pub(super) const fn or_node(self, node: &'a NodeId) -> Self {
        Description { proposer: Proposer::UserOrNode(node), ..self }
    }

    pub(super) const fn deduplicated(self) -> Self {
        Description { is_deduplicated: true, ..self }
    }

    /// Stores no result, because repeating the command changes nothing.
    pub(super) const fn idempotent(self) -> Self {
        Description { is_deduplicated: false, ..self }
    }

    /// Requires `level`. `name` is the subject of the error below that level.
    pub(super) const fn since(self, level: u32, name: &'static str) -> Self {
        self.needing(Some(Feature { level, name }))
    }

    pub(super) const fn needing(self, needs: Option<Feature>) -> Self {
        Description { needs, ..self }
    }
}
