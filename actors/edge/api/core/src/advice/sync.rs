//! Judges the price of `sync` for the groups that have it, and suggests it to those that it suits.
//!
//! Tested by `actors/edge/api/src/tests/data/sync.rs`.

use crate::standbys::sync::{SyncReading, has_only_postgres};
use jaco_endpoints::view::Advice;
use jaco_endpoints::view::AdviceTopic::Standbys;
use jaco_model::Millis;
use jaco_model::entity::GroupKey;
use jaco_model::prose::list;
use jaco_model::spec::Capture;
use jaco_queries::{takeover_estimate, takeover_wait};
use jaco_scheduler::FailoverOutlook;
use jaco_state::{DataGroup, State};
use std::collections::BTreeMap;

const TAKEOVER_MAX: Millis = Millis::secs(60);
const COMMIT_DELAY_MAX_US: u64 = 10_000;

pub(super) fn advise(state: &State, readings: &BTreeMap<GroupKey, SyncReading>) -> Vec<Advice> {
    let groups = Vec::from_iter(state.standbys.keys().filter_map(|key| state.group(key)));
    let mut advice = Vec::new();
    for group in groups.iter().filter(|group| state.is_in_sync(&group.key)) {
        let Some(reading) = readings.get(&group.key) else {
            let message = format!("The node of {} has not said what `sync` costs it.", group.key);
            advice.push(Advice::not_checked(Standbys, message));
            continue;
        };
        advice.extend(slow_takeover(state, group, reading.wal_bytes));
        advice.extend(reading.commit_delay_us.and_then(|delay_us| slow_commits(group, delay_us)));
    }
    advice.extend(suggestion(state, &groups));
    advice
}

fn slow_takeover(state: &State, group: &DataGroup, wal_bytes: u64) -> Option<Advice> {
    let estimate = takeover_estimate(state, group, wal_bytes)?;
    // A standby that would not take over at all has its own advice.
    if estimate <= TAKEOVER_MAX || FailoverOutlook::of(state, group).obstacle().is_some() {
        return None;
    }
    let message = format!(
        "The standby of {} would take over only after about {estimate}: it waits {} for a lost \
         node, and has {} MiB of WAL to replay.",
        group.key,
        takeover_wait(state, group)?,
        wal_bytes >> 20
    );
    // A long wait is the user's choice, or ends by itself after a promotion or a boot.
    if takeover_estimate(state, group, 0)? > TAKEOVER_MAX {
        return Some(Advice::notice(Standbys, message));
    }
    let instruction = "If that lasts, use faster disks, or let PostgreSQL replicate itself. \
                       See the present estimate";
    let command = format!("jaco status {}", group.key.deployment);
    Some(Advice::to_do(Standbys, message).step(instruction, [command]))
}

fn slow_commits(group: &DataGroup, delay_us: u64) -> Option<Advice> {
    if delay_us <= COMMIT_DELAY_MAX_US {
        return None;
    }
    let message = format!(
        "Each commit of {} waits {} ms for its standby.",
        group.key,
        delay_us.div_ceil(1_000)
    );
    let instruction =
        "Set `standby.node` to a nearer node, or one with a faster disk. See the nodes";
    Some(Advice::to_do(Standbys, message).step(instruction, ["jaco node ls"]))
}

fn suggestion(state: &State, groups: &[DataGroup]) -> Option<Advice> {
    let suits_sync = |group: &&DataGroup| {
        group.standby.as_ref().is_some_and(|standby| standby.is_auto() && standby.log)
            && matches!(group.capture, Capture::Pause { .. } | Capture::Postgres)
            && state.why_no_auto_failover(group).is_none()
            && has_only_postgres(state, group)
    };
    let keys = Vec::from_iter(groups.iter().filter(suits_sync).map(|group| &group.key));
    if keys.is_empty() {
        return None;
    }
    let message = format!(
        "With `standby: sync`, {} would lose no commit with a host, and be back in seconds. In \
         return, commits are slower, and nothing takes over while the standby is out of sync.",
        list(keys)
    );
    Some(Advice::notice(Standbys, message))
}
