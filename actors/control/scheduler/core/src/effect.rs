//! Effects of the scheduler core.

use jaco_kit_core::OpId;
use jaco_model::command::Command;

/// Operations for raft. Each one is completed by one `Input::Proposed` with the same `op`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Proposes a command to the replicated log.
    Propose { op: OpId, command: Command },
}
