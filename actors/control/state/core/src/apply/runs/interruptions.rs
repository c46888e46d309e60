//! Runs that another change ends: the retirement of their replica, or a rescue.

use super::stop;
use crate::apply::{Tx, events};
use crate::host_of;
use jaco_model::entity::Instance;
use jaco_model::{ErrorCode, Fault, NodeId, level};

/// Stops the commands in a replica that is being retired, so that they get a signal of their
/// own and keep the reason. A command on a lost node stays unknown.
pub(in crate::apply) fn stop_commands_in(tx: &mut Tx<'_>, replica: &Instance) {
    if tx.state.feature_level() < level::CAUSES_OF_ENDS {
        return;
    }
    let before = tx.state.clone();
    for run in before.active_runs_of(&replica.deployment) {
        let is_in_replica = run.in_replica && run.instance.as_ref() == Some(&replica.id);
        if is_in_replica && before.lost_instance(run).is_none() {
            let message =
                format!("its replica was stopped: {}", events::why_retired(&before, replica));
            stop(tx, run, Fault::new(ErrorCode::RunCanceled, message));
        }
    }
}

/// Cancels the runs that have not started according to the log of `survivor`, but are placed on
/// another node. That node may have run them to their end in the entries that the rescue loses.
pub(in crate::apply) fn cancel_unconfirmed(tx: &mut Tx<'_>, survivor: &NodeId) {
    if tx.state.feature_level() < level::RESCUED_RUNS {
        return;
    }
    let before = tx.state.clone();
    for run in before.active_runs().filter(|run| before.is_unstarted(run)) {
        if let Some(node) = run.node.as_ref().filter(|node| *node != survivor) {
            let host = host_of(&before, node);
            let message = format!("the cluster was rescued, and it may already have run on {host}");
            stop(tx, run, Fault::new(ErrorCode::RunCanceled, message).with("host", host));
        }
    }
}
