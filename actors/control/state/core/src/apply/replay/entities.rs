//! Reduces today's entities and replies to what an earlier feature level stores.
//!
//! Each row names the first level that has the field. The field is unset in every state below
//! that level, so the rules that read it need no gate.

use super::{
    ALERT_EVENTS, ENGINE_TIMES, ENTRY_EVENTS, EVENTS, FILE_TIMES, FIRST_APPLY, INCIDENT_CAUSES,
    INVENTORY, LOG_ERASURES, MEMORY_KILLS, OBJECT_VERSIONS, PREVENTIVE_SWITCHOVERS, RECEIPTS,
    REPORTED_VOLUMES, RETIRED_SERVICES, RETRIES, REVISION_USERS, ROLLED_BACK_IMAGES, ROUTE_PORTS,
    SLOT_ADDRESSES, TYPED_FAULTS, UNSAVED_DATA, UPGRADE_EVENTS, sentences,
};
use crate::{LogErasure, RequestRecord};
use jaco_model::command::Reply;
use jaco_model::entity::{
    ClusterEvent, Deployment, EventType, Incident, InstanceStatus, Node, Object, Rekey,
    RevisionRecord, SlotAddress, Standby, VolumeCopy,
};
use jaco_model::level::STORED_CODES;
use std::any::Any;

/// Returns an entity as `level` stores it, or `None` if that level has no such entity.
pub(crate) fn as_stored<E: Any>(mut entity: E, level: u32) -> Option<E> {
    if level >= STORED_CODES {
        return Some(entity);
    }
    if level < first_level_of(&entity) {
        return None;
    }
    reduce(&mut entity, level);
    Some(entity)
}

/// Returns the first level that stores an entity. Most types come only with a command of their level.
fn first_level_of(entity: &dyn Any) -> u32 {
    if let Some(event) = entity.downcast_ref::<ClusterEvent>() {
        match (event.kind, event.to.as_str()) {
            (EventType::Alert, _) => ALERT_EVENTS,
            (EventType::Node, "upgraded" | "downgraded" | "level_raised") => UPGRADE_EVENTS,
            (EventType::Node, "entry_moved") => ENTRY_EVENTS,
            _ => EVENTS,
        }
    } else if entity.is::<LogErasure>() {
        LOG_ERASURES
    } else if entity.is::<SlotAddress>() {
        SLOT_ADDRESSES
    } else {
        0
    }
}

fn reduce(entity: &mut dyn Any, level: u32) {
    if let Some(node) = entity.downcast_mut::<Node>() {
        unset_below(ENGINE_TIMES, level, &mut node.engine_since);
        unset_below(PREVENTIVE_SWITCHOVERS, level, &mut node.drains_data);
    } else if let Some(deployment) = entity.downcast_mut::<Deployment>() {
        unset_below(RETIRED_SERVICES, level, &mut deployment.retired);
        unset_below(RETIRED_SERVICES, level, &mut deployment.former_homes);
        unset_below(ROLLED_BACK_IMAGES, level, &mut deployment.rolled_back_images);
        unset_below(FIRST_APPLY, level, &mut deployment.first_applied_at);
    } else if let Some(revision) = entity.downcast_mut::<RevisionRecord>() {
        unset_below(RETRIES, level, &mut revision.failure);
        unset_below(REVISION_USERS, level, &mut revision.os_user);
        unset_below(FILE_TIMES, level, &mut revision.file_times);
        sentences::word_summary(&mut revision.summary, level);
    } else if let Some(rekey) = entity.downcast_mut::<Rekey>() {
        rekey.warnings.iter_mut().for_each(sentences::word_warning);
    } else if let Some(request) = entity.downcast_mut::<RequestRecord>() {
        unset_below(RECEIPTS, level, &mut request.receipt);
    } else if let Some(object) = entity.downcast_mut::<Object>() {
        unset_below(OBJECT_VERSIONS, level, &mut object.earlier);
    } else if let Some(copy) = entity.downcast_mut::<VolumeCopy>() {
        unset_below(UNSAVED_DATA, level, &mut copy.unsaved);
        unset_below(UNSAVED_DATA, level, &mut copy.is_expired);
    } else if let Some(standby) = entity.downcast_mut::<Standby>() {
        unset_below(PREVENTIVE_SWITCHOVERS, level, &mut standby.held_down_at);
    } else if let Some(incident) = entity.downcast_mut::<Incident>() {
        unset_below(INCIDENT_CAUSES, level, &mut incident.causes);
    } else if let Some(event) = entity.downcast_mut::<ClusterEvent>() {
        unset_below(TYPED_FAULTS, level, &mut event.run);
    }
}

/// Reduces the status that a node has reported. Events and the history of the slot are derived from
/// it, so this cannot wait until the instance is stored.
pub(crate) fn reduce_status(status: &mut InstanceStatus, level: u32) {
    unset_below(MEMORY_KILLS, level, &mut status.memory_killed_at);
    unset_below(ROUTE_PORTS, level, &mut status.route_ports);
    unset_below(REPORTED_VOLUMES, level, &mut status.has_anonymous_volumes);
    unset_below(INVENTORY, level, &mut status.mounts);
}

fn unset_below<T: Default>(first_level: u32, level: u32, field: &mut T) {
    if level < first_level {
        *field = T::default();
    }
}

/// Returns a reply as `level` stores it for retries.
pub(crate) fn as_replied(reply: Reply, level: u32) -> Reply {
    match reply {
        Reply::Stored { .. } if level < RECEIPTS => Reply::Done,
        other => other,
    }
}
