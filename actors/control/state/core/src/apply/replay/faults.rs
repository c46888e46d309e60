//! The stored faults as levels up to 9 have them in the state hash.
//!
//! Levels 1 and 5 hash each fault whole. Later ones reduce those that are listed here, and still hash
//! the others whole. Of those others, the state machine words only a follow's failure to start backups.

use super::{HASHED_ERROR_CODES, TYPED_FAULTS};
use crate::RequestRecord;
use jaco_model::Fault;
use jaco_model::entity::{
    DataOperation, Follow, GroupRecord, ImageFollow, Instance, OutOfSync, Refusal, Replica,
    RevisionRecord, Rollout, Run, Standby,
};
use jaco_model::error::Facts;
use std::any::Any;

/// Returns an entity in the form that `level` hashes.
pub(crate) fn as_hashed<E: Any>(mut entity: E, level: u32) -> E {
    if level >= HASHED_ERROR_CODES {
        reduce_faults(&mut entity, level);
    }
    entity
}

fn reduce_faults(entity: &mut dyn Any, level: u32) {
    if let Some(revision) = entity.downcast_mut::<RevisionRecord>() {
        reduce(&mut revision.failure, Facts::Rollout, level);
    } else if let Some(rollout) = entity.downcast_mut::<Rollout>() {
        reduce(&mut rollout.reason, Facts::Rollout, level);
    } else if let Some(replica) = entity.downcast_mut::<Replica>() {
        reduce(&mut replica.waiting, Facts::Replica, level);
        for instance in &mut replica.past {
            reduce_faults(instance, level);
        }
    } else if let Some(Instance { status, .. }) = entity.downcast_mut::<Instance>() {
        reduce(&mut status.fault, Facts::Replica, level);
        for step in &mut status.history {
            reduce(&mut step.fault, Facts::Replica, level);
        }
    } else if let Some(run) = entity.downcast_mut::<Run>() {
        reduce(&mut run.fault, Facts::CodeOnly, level);
    } else if let Some(request) = entity.downcast_mut::<RequestRecord>() {
        reduce(request.result.as_mut().err(), Facts::CodeOnly, level);
    } else if let Some(group) = entity.downcast_mut::<GroupRecord>() {
        let failure = group.failures.iter_mut().map(|failures| &mut failures.fault);
        reduce(failure.chain(&mut group.maintenance_fault), Facts::CodeOnly, level);
    } else if let Some(operation) = entity.downcast_mut::<DataOperation>() {
        reduce(&mut operation.fault, Facts::Copies, level);
    } else if let Some(standby) = entity.downcast_mut::<Standby>() {
        for fault in [&mut standby.fault, &mut standby.auto_fault, &mut standby.age_fault] {
            reduce(fault, Facts::Copies, level);
        }
        if let Some(OutOfSync::Unfit(fault)) = &mut standby.sync.reason {
            reduce([fault], Facts::CodeOnly, level);
        }
    } else if let Some(follow) = entity.downcast_mut::<Follow>() {
        if let Some(Refusal::Failed(fault)) = &mut follow.refusal {
            reduce([fault], Facts::Refusal, level);
        }
    } else if let Some(follow) = entity.downcast_mut::<ImageFollow>() {
        for tag in follow.tags.values_mut() {
            let reasons = tag.skipped.iter_mut().map(|skipped| &mut skipped.reason);
            let failure = tag.update_failure.iter_mut().map(|failure| &mut failure.fault);
            reduce(reasons.chain(failure), Facts::CodeOnly, level);
        }
    }
}

fn reduce<'a>(faults: impl IntoIterator<Item = &'a mut Fault>, facts: Facts, level: u32) {
    let facts = if level >= TYPED_FAULTS { facts } else { Facts::CodeOnly };
    for fault in faults {
        facts.reduce(fault);
    }
}
