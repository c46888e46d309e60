//! Routes inputs and effects of the notify core.

use crate::propose::Origin;
use crate::router::{EffectRouter, deliver};
use crate::step::{Delivery, Io, Step};
use jaco_kit_core::Now;
use jaco_model::command::Command;
use jaco_notify_core::{Effect, Input, Leader};
use jaco_raft_core::{Role, Status};

impl EffectRouter {
    /// Routes an effect of the notify core.
    pub fn from_notify(&mut self, now: Now, effect: Effect) -> Vec<Step> {
        let reply = |op, result| Delivery::Notify(Input::Proposed { op, result });
        match effect {
            Effect::Propose { op, changes } => {
                self.propose_own(now, Origin::Core(op, reply), Command::ChangeIncidents { changes })
            }
            Effect::ReportLeaderLoss { op, node, loss } => {
                let command = Command::ReportLeaderLoss { node, loss };
                self.propose_own(now, Origin::Core(op, reply), command)
            }
            Effect::Send { op, channel, alert } => {
                vec![Step::Io(Io::Notify { op, channel, alert })]
            }
            Effect::CallHeartbeat { op } => vec![Step::Io(Io::CallHeartbeat { op })],
            Effect::Survey { op } => vec![Step::Io(Io::Survey { op })],
        }
    }
}

/// Tells the core who leads.
pub(crate) fn send_leader(status: &Status) -> Step {
    let leader = match status.leader {
        _ if status.role == Role::Leader => Leader::Me(status.term),
        Some(_) => Leader::Other,
        None => Leader::Unknown,
    };
    deliver(Delivery::Notify(Input::LeaderChanged(leader)))
}
