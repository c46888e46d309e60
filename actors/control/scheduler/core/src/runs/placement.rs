//! Selects the node of a run, and the slot whose data it gets.
//!
//! A run is placed like a further instance of one of its service's slots, so it follows the same
//! constraints and data.

use crate::capacity::NodeIndex;
use crate::dependencies;
use crate::filter::Freed;
use crate::lost_data;
use crate::pass::Pass;
use crate::reconcile_service::Service;
use crate::select_node::{NodeSelector, PlacementRequest};
use crate::waiting_reasons;
use jaco_model::command::RunStep;
use jaco_model::entity::{Deployment, Run, Slot};
use jaco_model::spec::{Mount, ServiceMode};
use jaco_model::{ErrorCode, Fault, ReplicaId};
use jaco_state::State;
use jaco_state::ownership::{folder_holders, is_nested};

impl<'a> Pass<'a> {
    /// Returns the step that places a run, or the reason why it waits.
    pub(super) fn place_run(
        &mut self,
        deployment: &'a Deployment,
        run: &Run,
    ) -> Result<RunStep, Fault> {
        let state = self.state;
        let record = state.revision(&run.deployment, run.revision);
        let found = record.and_then(|it| Some((it, it.spec.runnable(run.service.as_str())?)));
        let gone = || Fault::new(ErrorCode::RevisionNotFound, "its revision is not kept");
        let (record, spec) = found.ok_or_else(gone)?;
        state.check_second_server(
            &record.spec,
            spec,
            &run.options,
            run.schedule_name() == Some(""),
        )?;
        let removed = || Fault::new(ErrorCode::NodeLost, "the node that it asks for was removed");
        let asked = run.node.as_ref().map(|id| self.cluster().index_of(id).ok_or_else(removed));
        let asked = asked.transpose()?;

        let mut service = Service::from_state(self, deployment, record, spec);
        let selector = service.selector(self);
        selector.claims.ports.clear();
        selector.is_job = true;
        if selector.slot_nodes.is_empty() {
            // Without a replica to follow, the run goes to the only copy of each kind of data, also
            // of a directory that it only reads.
            selector.is_alone = true;
            let sources = spec.container.mounts.iter().filter_map(Mount::bind_source);
            let held = |path| (path, folder_holders(state, &record.spec, path));
            let is_local = |_: &&str| spec.on_node_loss.grace.is_none();
            selector.folders = sources.filter(is_local).map(held).collect();
            check_lost_paths(state, selector)?;
        }
        let mut first_reason = None;
        for slot in self.slots_for_run(selector, asked) {
            let free = state.check_run_not_held(&record.spec, spec, &slot);
            match free.and_then(|()| self.node_for_run(deployment, selector, &slot, asked)) {
                Ok(node) => {
                    let cluster = self.cluster();
                    cluster.place(node, &selector.claims, &ReplicaId::new(run.id.as_str()), &slot);
                    let node = cluster.nodes()[node].node.id.clone();
                    return Ok(RunStep::Place { run: run.id.clone(), node, slot });
                }
                Err(reason) => first_reason = first_reason.or(Some(reason)),
            }
        }
        Err(first_reason.unwrap_or_else(removed))
    }

    /// Returns the slots to try: those that have had a node, or else those that could get one.
    fn slots_for_run(
        &mut self,
        selector: &NodeSelector<'a>,
        asked: Option<NodeIndex>,
    ) -> Vec<Slot> {
        let mut slots = Vec::from_iter(selector.slot_nodes.clone());
        if slots.is_empty() {
            if selector.spec.mode != ServiceMode::Global {
                return vec![Slot::Index(0)];
            }
            let names = self.cluster().nodes().iter().map(|it| it.node.name.clone());
            slots.extend(names.map(Slot::Node).zip(0..));
        }
        // One slot for each node is enough, and bounds the work for a large service.
        slots.sort_by_key(|(_, node)| (Some(*node) != asked, *node));
        slots.dedup_by_key(|(_, node)| *node);
        slots.into_iter().map(|(slot, _)| slot).collect()
    }

    fn node_for_run(
        &mut self,
        deployment: &Deployment,
        selector: &NodeSelector<'a>,
        slot: &Slot,
        asked: Option<NodeIndex>,
    ) -> Result<NodeIndex, Fault> {
        let (state, at) = (self.state, self.timestamp());
        let cluster = &*self.cluster();
        let mut only = asked;
        if let Slot::Node(name) = slot {
            only = only.or(cluster.nodes().iter().position(|it| it.node.name == *name));
        }
        for owner in selector.spec.namespace_owners() {
            let instance = dependencies::instance_in_slot(state, deployment, owner, slot);
            let node = instance.and_then(|it| cluster.index_of(&it.node));
            if node.is_none() || only.is_some_and(|it| Some(it) != node) {
                let message = format!("waits for {owner}, whose namespace it joins");
                return Err(
                    Fault::new(ErrorCode::DependsOnUnmet, message).with("depends_on", owner)
                );
            }
            only = node;
        }
        // A run is no replica, so none of those counts against `max_replicas_per_node`.
        let own = selector.slot_nodes.values().copied().collect();
        let freed = Freed::default();
        let request =
            PlacementRequest { slot, own, freed, prefer: None, footprint: 0, only, past: &[], at };
        let chosen = selector.choose(cluster, &request);
        chosen.map_err(|rejections| waiting_reasons::unplaced(selector.spec, cluster, &rejections))
    }
}

/// Fails if a directory is on no member, and was last written on a removed node.
fn check_lost_paths(state: &State, selector: &NodeSelector<'_>) -> Result<(), Fault> {
    let unplaced = || selector.folders.iter().filter(|(_, holders)| holders.is_empty());
    for tombstone in state.tombstones.values() {
        let mut paths = tombstone.folders.iter().map(|it| &it.path);
        if let Some(path) = paths.find(|lost| unplaced().any(|(own, _)| is_nested(own, lost))) {
            let fault = Fault::new(ErrorCode::VolumeWaiting, lost_data::advice(path));
            return Err(fault.with("host", &tombstone.name).with("volume", path));
        }
    }
    Ok(())
}
