//! The effects of the core.

use jaco_kit_core::OpId;
use jaco_model::command::{FollowCheck, FollowReport};
use jaco_model::entity::FollowSource;
use jaco_views::FollowPolls;

/// An action for the driver of [`crate::FollowCore`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Ask for the head of a branch.
    Poll {
        op: OpId,
        source: FollowSource,
    },
    /// Download the head, which may have moved since the poll. Keep the pack until `Release`.
    Fetch {
        op: OpId,
        source: FollowSource,
    },
    /// Run an agent on the pack of the fetch `pack`. The agent keeps the pack while it runs.
    Check {
        op: OpId,
        pack: OpId,
        check: FollowCheck,
    },
    /// End an operation, and remove its pack. Its result is no longer awaited.
    Release(OpId),
    /// Release the operations of a failed core.
    ReleaseAll,
    /// Propose a report. The core sees the result in the state.
    Report(Box<FollowReport>),
    Publish(FollowPolls),
}
