//! The volumes that the recovery of a deployment brings back, which the core has not created.

use crate::script::Script;
use jaco_model::WallMs;
use jaco_model::entity::Volume;
use jaco_model::retired_deployment::{RetiredDeployment, RetiredKey, RetiredPhase, RetiredTask};
use jaco_runtime_core::Input;
use std::collections::BTreeMap;
use std::sync::Arc;

const VOLUME: &str = "jaco_shop_pg";

/// A node whose volume is in the state, but was set aside at the last observation.
struct Recovery {
    script: Script,
    key: RetiredKey,
    labels: BTreeMap<String, String>,
}

impl Recovery {
    fn new() -> Recovery {
        let mut script = Script::new();
        let text = "service db volume=pg\napply\nengine up\nplace shop-db-0.g1\nrun 1\n\
                    retire shop-db-0.g1\nrun 1";
        text.lines().for_each(|line| script.run_command(line));
        let labels = script.world.engine.volumes.remove(VOLUME).expect("db has created it");
        // An observation finds that the volume is gone.
        script.run_command("run 120");

        let state = &script.world.state;
        let volume = state.volumes.values().next().expect("it was reported");
        let incarnation = state.deployments[&volume.deployment].incarnation;
        let key = RetiredKey { deployment: volume.deployment.clone(), incarnation };
        Recovery { script, key, labels }
    }

    fn assign_return(&mut self) {
        let world = &mut self.script.world;
        let node = world.state.volumes.values().next().expect("it was reported").node.clone();
        let mut record = RetiredDeployment::new(self.key.clone(), WallMs(0), WallMs(0));
        record.phase = RetiredPhase::Recovered;
        record.pending.insert(node, RetiredTask::Return.into());
        world.state.retired_deployments.insert(self.key.clone(), Arc::new(record));
        world.deliver(Input::StateChanged(Arc::new(world.state.clone())));
    }

    fn bring_back(&mut self) {
        self.script.world.engine.volumes.insert(VOLUME.to_owned(), self.labels.clone());
    }

    fn end_task(&mut self) {
        let world = &mut self.script.world;
        world.state.retired_deployments.remove(&self.key);
        world.deliver(Input::StateChanged(Arc::new(world.state.clone())));
    }

    fn purge(&mut self) {
        self.script.run_command("delete volumes");
        self.script.run_command("run 2");
    }

    fn assert_erased(&self) {
        let world = &self.script.world;
        assert!(!world.engine.volumes.contains_key(VOLUME), "{:#?}", world.lines);
        assert!(world.state.volumes.is_empty(), "{:#?}", world.lines);
    }
}

#[test]
fn a_deletion_removes_a_returned_volume_that_no_container_has_used() {
    let mut recovery = Recovery::new();
    recovery.assign_return();
    recovery.bring_back();
    recovery.end_task();
    recovery.purge();
    recovery.assert_erased();
}

#[test]
fn a_purge_removes_a_volume_whose_recovery_was_in_no_received_state() {
    let mut recovery = Recovery::new();
    recovery.bring_back();
    recovery.purge();
    recovery.assert_erased();
}

#[test]
fn a_purge_removes_a_volume_that_has_returned_since_its_last_received_removal() {
    let mut recovery = Recovery::new();
    recovery.bring_back();
    recovery.script.run_command("delete volumes");
    let world = &mut recovery.script.world;
    for _ in 0..2_000 {
        if !world.engine.volumes.contains_key(VOLUME) {
            break;
        }
        world.run(1);
    }
    assert!(!world.engine.volumes.contains_key(VOLUME), "{:#?}", world.lines);

    // The core receives no state with its own report, or with the recovery.
    recovery.bring_back();
    let world = &mut recovery.script.world;
    let volume = Volume::clone(world.state.volumes.values().next().expect("it awaits its report"));
    world.state.volumes.insert((volume.name.clone(), volume.node.clone()), Arc::new(volume));
    world.deliver(Input::StateChanged(Arc::new(world.state.clone())));
    recovery.script.run_command("run 2");
    recovery.assert_erased();
}

#[test]
fn a_purge_waits_for_a_volume_that_is_still_returning() {
    let mut recovery = Recovery::new();
    recovery.assign_return();
    recovery.purge();
    assert!(!recovery.script.world.state.volumes.is_empty(), "it is reported as gone too early");

    recovery.bring_back();
    recovery.end_task();
    recovery.script.run_command("run 2");
    recovery.assert_erased();
}
