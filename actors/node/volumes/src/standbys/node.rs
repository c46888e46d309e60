//! [`Node`]: the real disks and peers for the steps before a connection or a promotion.

use super::calls::{ListStandbyParts, SourceParts};
use super::copies::Copies;
use super::{Held, age, changed, fence, lock, now};
use crate::copies::takeover;
use crate::volumes::Volumes;
use jaco_kit_core::Mono;
use jaco_model::command::{DataReport, StandbyReport};
use jaco_model::entity::{DataOperation, Part};
use jaco_model::spec::IdShift;
use jaco_model::{Fault, WallMs};
use jaco_standby::Settled;
use jaco_state::State;
use jaco_volumes_core::{Fence, StandbyNode, Tracker, promoted_standby, standby_at};
use jaco_wire::agent::StandbyState;
use std::sync::{Arc, Mutex};

/// As in [`jaco_volumes_core::settle_for_promotion`].
pub(crate) async fn settle_for_promotion(
    volumes: &Volumes,
    state: &Arc<State>,
    operation: &DataOperation,
) -> Result<(WallMs, Option<WallMs>), Fault> {
    let mut node = Node::new(volumes, Arc::clone(state), promoted_standby(state, operation)?);
    jaco_volumes_core::settle_for_promotion(&mut node, state, operation).await
}

/// This node, for the standby with the id `id`.
pub(super) struct Node<'a> {
    volumes: &'a Volumes,
    /// It is renewed after each wait for another node.
    state: Arc<State>,
    id: u64,
    held: Arc<Mutex<Held>>,
    /// The source's ids of the containers' root, once it has listed its parts.
    pub(super) source_shift: IdShift,
}

impl<'a> Node<'a> {
    pub(super) fn new(volumes: &'a Volumes, state: Arc<State>, id: u64) -> Node<'a> {
        let held = volumes.standbys.held(id);
        Node { volumes, state, id, held, source_shift: IdShift::default() }
    }

    pub(super) async fn copies(&self) -> Result<Copies<'_>, Fault> {
        Copies::of_standby(self.volumes, &self.state, self.id).await
    }
}

impl StandbyNode for Node<'_> {
    fn track<T>(&mut self, work: impl FnOnce(&mut Tracker, Mono) -> T) -> T {
        work(&mut lock(&self.held).tracker, now())
    }

    async fn recall_age(&mut self, as_of: WallMs) {
        age::recall(self.volumes, self.id, &self.held, as_of).await;
    }

    async fn store_fence(&mut self, fence: Fence) -> Result<(), Fault> {
        fence::store(self.volumes, fence, self.id).await
    }

    async fn until_unfenced(&mut self) -> Result<(), Fault> {
        fence::until_lifted(self.volumes, self.id).await?;
        self.state = self.volumes.state();
        Ok(())
    }

    async fn check_marked(&mut self) -> Result<(), Fault> {
        self.copies().await?.check_marked().await
    }

    async fn lacks_copy(&mut self) -> Result<bool, Fault> {
        self.copies().await?.lack_one().await
    }

    async fn create_copies(&mut self) -> Result<(), Fault> {
        self.copies().await?.create().await
    }

    async fn settle(&mut self, wants_new_timeline: bool) -> Result<Settled, Fault> {
        let settled = self.copies().await?.settle_with(wants_new_timeline).await?;
        if let StandbyState::Whole { wal_time, .. } = settled.state {
            lock(&self.held).wal_time = wal_time;
        }
        Ok(settled)
    }

    async fn clone_copies(&mut self, wants_new_timeline: bool) -> Result<StandbyState, Fault> {
        // The state of a daemon that has just started may await clones that were made long ago. They
        // would then get the data of the refreshes since.
        self.volumes.catch_up().await?;
        self.state = self.volumes.state();
        self.copies().await?.clone_with(wants_new_timeline).await
    }

    async fn list_source(&mut self) -> Result<Vec<(String, Part)>, Fault> {
        let (_, place) = standby_at(&self.state, self.id).ok_or_else(changed)?;
        let call = ListStandbyParts { standby: self.id };
        let SourceParts { parts, id_shift } =
            self.volumes.cluster.rpc().call(&place.source, call).await?;
        self.source_shift = id_shift;
        self.state = self.volumes.state();
        Ok(parts)
    }

    async fn check_old_primaries(&mut self) -> Result<(), Fault> {
        takeover::check_before_reuse(self.volumes, self.id).await
    }

    async fn report(&mut self, step: StandbyReport) -> Result<(), Fault> {
        self.volumes.report(DataReport::Standby { id: self.id, step }).await
    }
}
