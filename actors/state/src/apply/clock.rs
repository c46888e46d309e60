//! `SetClockBack`: the only command that moves cluster time backwards.
//!
//! Timestamps stored while the clock was wrong would lie in the future, so they are rewritten. Past
//! events move to just before the new time and keep their order, which the scheduler relies on.
//! Deadlines keep their remaining duration. External timestamps, such as the expiry of a
//! certificate, do not change.

use super::Tx;
use crate::store::Entity;
use crate::{AuditLine, RequestRecord, State};
use jaco_model::command::Reply;
use jaco_model::entity::{
    AcmeAccount, AcmeDirectoryState, AcmeOrder, AuditType, Block, Certificate, ChallengeToken,
    Credential, Deployment, Instance, JoinToken, Node, Object, Quarantine, Replica, RevisionRecord,
    Rollout, StoredImage, Tombstone, Volume,
};
use jaco_model::event::Event;
use jaco_model::{ErrorCode, Fault, WallMs, level};
use std::collections::{BTreeMap, BTreeSet};

pub(super) fn set_back(tx: &mut Tx<'_>, to: WallMs) -> Result<Reply, Fault> {
    let from = tx.now;
    let Some(mut cluster) = tx.state.cluster.as_deref().cloned() else {
        return Err(Fault::new(ErrorCode::ClusterUninitialized, "there is no cluster yet"));
    };
    if to >= from {
        return Ok(Reply::Done);
    }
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

type Visit<'a> = &'a mut dyn FnMut(&mut WallMs);

/// An entity with timestamps from the cluster's or a node's clock.
trait Timestamped: Entity {
    fn visit(&mut self, visit: Visit<'_>);
}

/// Calls `visit` on the timestamps of all [`Timestamped`] entities and stores the results.
fn visit_all(state: &mut State, visit: Visit<'_>) {
    visit_each::<Node>(state, visit);
    visit_each::<Tombstone>(state, visit);
    visit_each::<JoinToken>(state, visit);
    visit_each::<Deployment>(state, visit);
    visit_each::<RevisionRecord>(state, visit);
    visit_each::<Replica>(state, visit);
    visit_each::<Instance>(state, visit);
    visit_each::<Rollout>(state, visit);
    visit_each::<Volume>(state, visit);
    visit_each::<Block>(state, visit);
    visit_each::<Quarantine>(state, visit);
    visit_each::<AcmeAccount>(state, visit);
    visit_each::<AcmeDirectoryState>(state, visit);
    visit_each::<AcmeOrder>(state, visit);
    visit_each::<ChallengeToken>(state, visit);
    visit_each::<Certificate>(state, visit);
    visit_each::<RequestRecord>(state, visit);
    visit_each::<AuditLine>(state, visit);
    if state.feature_level() >= level::CLOCK_MOVES_ALL_TIMES {
        visit_each::<Object>(state, visit);
        visit_each::<StoredImage>(state, visit);
        visit_each::<Credential>(state, visit);
        update_each(state, |node: &mut Node| {
            node.liveness_since.iter_mut().for_each(&mut *visit);
            node.engine_since.iter_mut().for_each(&mut *visit);
            node.steadiness.times_mut().for_each(&mut *visit);
        });
    }
}

fn visit_each<E: Timestamped>(state: &mut State, visit: Visit<'_>) {
    update_each(state, |entity: &mut E| entity.visit(visit));
}

fn update_each<E: Entity>(state: &mut State, mut update: impl FnMut(&mut E)) {
    let all: Vec<_> = E::map(state).values().cloned().collect();
    for entity in all {
        let mut entity = entity.as_ref().clone();
        update(&mut entity);
        state.put(entity);
    }
}

impl Timestamped for Node {
    fn visit(&mut self, visit: Visit<'_>) {
        visit(&mut self.joined_at);
    }
}

impl Timestamped for Tombstone {
    fn visit(&mut self, visit: Visit<'_>) {
        visit(&mut self.removed_at);
    }
}

impl Timestamped for JoinToken {
    fn visit(&mut self, visit: Visit<'_>) {
        visit(&mut self.issued_at);
        visit(&mut self.expires_at);
        self.used.iter_mut().for_each(|used| visit(&mut used.at));
    }
}

impl Timestamped for Deployment {
    fn visit(&mut self, visit: Visit<'_>) {
        visit(&mut self.updated_at);
    }
}

impl Timestamped for RevisionRecord {
    fn visit(&mut self, visit: Visit<'_>) {
        visit(&mut self.applied_at);
    }
}

impl Timestamped for Replica {
    fn visit(&mut self, visit: Visit<'_>) {
        self.past.iter_mut().for_each(|ended| ended.visit(visit));
    }
}

impl Timestamped for Instance {
    fn visit(&mut self, visit: Visit<'_>) {
        let status = &mut self.status;
        visit(&mut self.created_at);
        visit(&mut status.since);
        status.started_at.iter_mut().for_each(&mut *visit);
        status.last_health_at.iter_mut().for_each(&mut *visit);
        status.history.iter_mut().for_each(|step| visit(&mut step.ts));
    }
}

impl Timestamped for Rollout {
    fn visit(&mut self, visit: Visit<'_>) {
        visit(&mut self.started_at);
    }
}

impl Timestamped for Volume {
    fn visit(&mut self, visit: Visit<'_>) {
        visit(&mut self.created_at);
    }
}

impl Timestamped for Block {
    fn visit(&mut self, visit: Visit<'_>) {
        visit(&mut self.since);
        self.idle_since.iter_mut().for_each(visit);
    }
}

impl Timestamped for Quarantine {
    fn visit(&mut self, visit: Visit<'_>) {
        visit(&mut self.until);
    }
}

impl Timestamped for AcmeAccount {
    fn visit(&mut self, visit: Visit<'_>) {
        self.held_until.iter_mut().for_each(visit);
    }
}

impl Timestamped for AcmeDirectoryState {
    fn visit(&mut self, visit: Visit<'_>) {
        if let Some(failure) = &mut self.failure {
            visit(&mut failure.since);
            visit(&mut failure.retry_at);
        }
        self.clock.iter_mut().for_each(|clock| visit(&mut clock.cluster));
        self.orders.iter_mut().for_each(visit);
    }
}

impl Timestamped for AcmeOrder {
    fn visit(&mut self, visit: Visit<'_>) {
        visit(&mut self.started_at);
        self.not_before.iter_mut().for_each(visit);
    }
}

impl Timestamped for ChallengeToken {
    fn visit(&mut self, visit: Visit<'_>) {
        self.expires_at.iter_mut().for_each(visit);
    }
}

impl Timestamped for Certificate {
    fn visit(&mut self, visit: Visit<'_>) {
        self.issued.iter_mut().for_each(|issued| visit(&mut issued.issued_at));
        if let Some(advice) = &mut self.ari {
            visit(&mut advice.of);
            visit(&mut advice.next_poll);
        }
        if let Some(failure) = &mut self.failure {
            visit(&mut failure.since);
            visit(&mut failure.retry_at);
        }
        self.counted.iter_mut().for_each(&mut *visit);
        self.staged_at.iter_mut().for_each(&mut *visit);
        self.unused_since.iter_mut().for_each(visit);
    }
}

impl Timestamped for RequestRecord {
    fn visit(&mut self, visit: Visit<'_>) {
        visit(&mut self.at);
    }
}

impl Timestamped for AuditLine {
    fn visit(&mut self, visit: Visit<'_>) {
        visit(&mut self.event.ts);
    }
}

impl Timestamped for Object {
    fn visit(&mut self, visit: Visit<'_>) {
        visit(&mut self.created_at);
        visit(&mut self.updated_at);
    }
}

impl Timestamped for StoredImage {
    fn visit(&mut self, visit: Visit<'_>) {
        visit(&mut self.stored_at);
    }
}

impl Timestamped for Credential {
    fn visit(&mut self, visit: Visit<'_>) {
        visit(&mut self.updated_at);
    }
}
