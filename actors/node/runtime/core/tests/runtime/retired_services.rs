//! The anonymous volumes of a service that a revision has removed.

use crate::fixture;
use crate::script::Script;
use jaco_model::command::Step;
use jaco_model::entity::Deployment;
use jaco_runtime_core::Input;
use std::collections::BTreeMap;
use std::sync::Arc;

fn removes_a_volume(script: &mut Script) -> bool {
    script.run_command("run 9");
    script.world.lines.iter().any(|line| line.contains("remove volume"))
}

#[test]
fn an_anonymous_volume_stays_while_its_service_is_retired() {
    let mut script = Script::new();
    let text = "service db anonymous\napply\nengine up\nplace shop-db-0.g1\nrun 9\n\
                without db\nservice web\napply\nretire shop-db-0.g1\nrun 20";
    text.lines().for_each(|line| script.run_command(line));
    // The fake engine does not list the volumes that it creates with a container.
    script.world.engine.volumes.insert("shop-db-0/data".to_owned(), BTreeMap::new());
    let removal = Step::RemoveReplica { replica: "shop-db-0".into() };
    script.world.write(fixture::schedule(vec![removal]));
    assert!(script.world.state.replicas.is_empty(), "{:#?}", script.world.lines);
    assert!(!removes_a_volume(&mut script), "{:#?}", script.world.lines);

    let world = &mut script.world;
    let mut shop = Deployment::clone(&world.state.deployments[fixture::DEPLOYMENT]);
    shop.retired.clear();
    world.state.deployments.insert(shop.name.clone(), Arc::new(shop));
    world.deliver(Input::StateChanged(Arc::new(world.state.clone())));
    assert!(removes_a_volume(&mut script), "{:#?}", script.world.lines);
}
