//! The volumes that the recovery of a deployment brings back, which the core has not created.

use crate::script::Script;
use jaco_model::WallMs;
use jaco_model::retired_deployment::{RetiredDeployment, RetiredKey, RetiredPhase, RetiredTask};
use jaco_runtime_core::Input;
use std::sync::Arc;

const VOLUME: &str = "jaco_shop_pg";

#[test]
fn a_deletion_removes_a_returned_volume_that_no_container_has_used() {
    let mut script = Script::new();
    let text = "service db volume=pg\napply\nengine up\nplace shop-db-0.g1\nrun 1\n\
                retire shop-db-0.g1\nrun 1";
    text.lines().for_each(|line| script.run_command(line));
    let labels = script.world.engine.volumes.remove(VOLUME).expect("db has created it");
    // An observation finds that the volume is gone.
    script.run_command("run 120");

    let world = &mut script.world;
    let volume = world.state.volumes.values().next().expect("it was reported").clone();
    let incarnation = world.state.deployments[&volume.deployment].incarnation;
    let key = RetiredKey { deployment: volume.deployment.clone(), incarnation };
    let mut recovery = RetiredDeployment::new(key.clone(), WallMs(0), WallMs(0));
    recovery.phase = RetiredPhase::Recovered;
    recovery.pending.insert(volume.node.clone(), RetiredTask::Return.into());
    world.state.retired_deployments.insert(key.clone(), Arc::new(recovery));
    world.deliver(Input::StateChanged(Arc::new(world.state.clone())));

    world.engine.volumes.insert(VOLUME.to_owned(), labels);
    world.state.retired_deployments.remove(&key);
    world.deliver(Input::StateChanged(Arc::new(world.state.clone())));

    script.run_command("delete volumes");
    script.run_command("run 2");
    assert!(!script.world.engine.volumes.contains_key(VOLUME), "{:#?}", script.world.lines);
}
