//! The reason why a group with `sync` is not in sync, as `status`, `why` and `doctor` show it.
//!
//! Tested by `standbys_sync.txt` of `jaco-why`.

use jaco_model::WallMs;
use jaco_model::entity::OutOfSync;
use jaco_state::{DataGroup, NoLease, NoSync, State};

const WAIT: &str = "it enters sync by itself once its standby has caught up";

/// The state of a group that asks for `sync` and is out of it, in clauses for users.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncHindrance {
    pub since: Option<WallMs>,
    pub reason: String,
    pub remedy: String,
}

/// Returns `None` if the group is in sync, or does not ask for that.
pub fn sync_hindrance(state: &State, group: &DataGroup) -> Option<SyncHindrance> {
    if !group.wants_sync() || state.is_in_sync(&group.key) {
        return None;
    }
    let sync = &state.standbys.get(&group.key)?.sync;
    let reported = sync.reason.as_ref().unwrap_or(&OutOfSync::CatchingUp);
    let (reason, remedy) = if let Some(obstacle) = state.why_no_sync(group) {
        (obstacle.describe().to_owned(), remedy_in_cluster(obstacle).to_owned())
    } else if state.lost_primary(group).is_some() {
        let commands = state.promotion_advice(group);
        (reported.to_string(), format!("bring its node back, or run {commands}"))
    } else {
        (reported.to_string(), remedy_on_node(reported).to_owned())
    };
    Some(SyncHindrance { since: sync.since, reason, remedy })
}

fn remedy_in_cluster(obstacle: NoSync) -> &'static str {
    match obstacle {
        NoSync::Paused => "run `jaco cluster resume`",
        NoSync::Stopped => "run `jaco start`",
        NoSync::NoPromotion(NoLease::FewVoters) => "add nodes until there are three",
        NoSync::NoPromotion(NoLease::ThinMajority | NoLease::StandbyDown) => {
            "bring back the nodes that `jaco node ls` shows as down"
        }
        NoSync::NoPromotion(NoLease::StandbyDrained) => "run `jaco node uncordon` for that node",
        NoSync::NoPromotion(_) | NoSync::Switching | NoSync::NotWanted => WAIT,
    }
}

fn remedy_on_node(reason: &OutOfSync) -> &str {
    match reason {
        OutOfSync::Unfit(fault) => {
            fault.detail("hint").unwrap_or("remove that cause, or use `standby: auto`")
        }
        OutOfSync::SlowStandby | OutOfSync::WalGap | OutOfSync::DamagedWal => {
            "if that lasts, check the disk of the standby and the link to it"
        }
        _ => WAIT,
    }
}
