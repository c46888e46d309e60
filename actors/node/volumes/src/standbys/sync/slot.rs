//! [`Slot`]: a stream of the WAL receiver, for which the server keeps its WAL.
//!
//! The group keeps the last one after its call has ended, so that a standby which returns needs no point.

use super::GroupSync;
use crate::standbys::{lock, now};
use crate::wal_receiver::{Confirmer, WalReader};
use jaco_kit_core::Mono;
use jaco_volumes_core::{SLOT_KEPT_FOR, must_give_up_slot};
use jaco_wire::agent::ServerRun;
use std::sync::{Arc, Mutex};
use tokio::sync::Notify;

/// The server frees the WAL when this is dropped.
pub(super) struct Slot {
    pub(super) run: ServerRun,
    pub(super) start: u64,
    pub(super) reader: tokio::sync::Mutex<WalReader>,
    confirmer: tokio::sync::Mutex<Confirmer>,
    /// The last position that was acknowledged, and the time of that.
    acknowledged: Mutex<(u64, Mono)>,
    pub(super) is_given_up: Notify,
}

impl Slot {
    pub(super) fn new(run: ServerRun, reader: WalReader, confirmer: Confirmer) -> Slot {
        Slot {
            run,
            start: reader.start,
            acknowledged: Mutex::new((reader.start, now())),
            reader: reader.into(),
            confirmer: confirmer.into(),
            is_given_up: Notify::new(),
        }
    }

    pub(super) async fn acknowledge(&self, position: u64) {
        *lock(&self.acknowledged) = (position, now());
        self.confirmer.lock().await.confirm(position).await;
    }
}

/// Ends the group's slot before it harms the server.
pub(super) fn give_up_if_due(group: &GroupSync) {
    let is_due = |slot: &mut Arc<Slot>| {
        let (position, acknowledged_at) = *lock(&slot.acknowledged);
        let is_harmful = match &*group.check.borrow() {
            Ok(check) => must_give_up_slot(&check.server, position),
            // A server that shuts down waits until each of its streams is read.
            Err(_) => Arc::strong_count(slot) == 1,
        };
        is_harmful || now().since(acknowledged_at) >= SLOT_KEPT_FOR
    };
    if let Some(slot) = lock(&group.slot).take_if(is_due) {
        slot.is_given_up.notify_one();
    }
}
