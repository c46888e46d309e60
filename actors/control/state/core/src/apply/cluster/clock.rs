//! `SetClockBack`: the only command that moves cluster time backwards.
//!
//! Timestamps stored while the clock was wrong would lie in the future, so they are rewritten. Past
//! events move to just before the new time and keep their order, which the scheduler relies on.
//! Deadlines keep their remaining duration. External timestamps, such as the expiry of a
//! certificate or the times of a schedule, do not change.

use crate::State;
use crate::apply::Tx;
use crate::entities::TABLES;
use crate::store::Visit;
use jaco_model::command::Reply;
use jaco_model::entity::AuditType;
use jaco_model::event::Event;
use jaco_model::{Fault, WallMs};
use std::collections::{BTreeMap, BTreeSet};

pub(in crate::apply) fn set_back(tx: &mut Tx<'_>, to: WallMs) -> Result<Reply, Fault> {
    let from = tx.now;
    let mut cluster = tx.cluster()?;
    if to >= from {
        return Ok(Reply::Done);
    }
    crate::apply::jobs::runs::set_back(tx, to);
    let mut past = BTreeSet::from([cluster.created_at]);
    visit_all(tx.state, &mut |time| {
        if *time <= from {
            past.insert(*time);
        }
    });
    let past = compress_before(to, &past);
    visit_all(tx.state, &mut |time| {
        if *time > from {
            *time = WallMs(to.0.saturating_add(time.0 - from.0));
        } else if let Some(new) = past.get(time) {
            *time = *new;
        }
    });
    cluster.created_at = past.get(&cluster.created_at).copied().unwrap_or(cluster.created_at);
    cluster.cluster_time = to;
    tx.state.put_cluster(cluster);
    tx.now = to;
    tx.events.push(Event::ClusterChanged);
    tx.audit(AuditType::ClockSetBack, &[("seconds", ((from.0 - to.0) / 1_000).to_string())]);
    Ok(Reply::Done)
}

/// Maps the times after `to` to consecutive milliseconds that end at `to`, preserving their order.
/// Earlier times move only if they would collide.
fn compress_before(to: WallMs, times: &BTreeSet<WallMs>) -> BTreeMap<WallMs, WallMs> {
    let mut moved = BTreeMap::new();
    let mut latest = to;
    for time in times.iter().rev() {
        if *time <= latest {
            break;
        }
        moved.insert(*time, latest);
        latest = WallMs(latest.0.saturating_sub(1));
    }
    moved
}

/// Calls `visit` on the timestamps of all entities and stores the results.
fn visit_all(state: &mut State, visit: Visit<'_>) {
    for table in TABLES {
        (table.visit_times)(state, visit);
    }
}
