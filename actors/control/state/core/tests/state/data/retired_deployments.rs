//! Tests of who may see, recover and purge a retired deployment. `tests/previews` of the API's core
//! has whole deletions and recoveries.

use crate::data::backups::World;
use crate::data::copies::shop;
use crate::feature_level::raise_level;
use crate::fixture;
use jaco_fixtures::data::mount;
use jaco_model::access::{Rights, TokenScope};
use jaco_model::command::{ApplyDeployment, Command, DataReport};
use jaco_model::local_backup::{Incarnation, LocalRepository, RepositoryKey};
use jaco_model::retired_deployment::RetiredChoice;
use jaco_model::{ErrorCode, WallMs, level};
use std::sync::Arc;

fn delete(purge: bool) -> Command {
    Command::Delete { deployment: "shop".into(), volumes: true, purge }
}

fn running(scope: &str) -> World {
    let mut world = World::running(mount("data"), scope);
    raise_level(&mut world.0, level::NEWEST);
    world
}

#[test]
fn a_recovery_needs_the_scope_deploy_and_a_purge_admin() {
    for (scope, may_recover, may_purge) in
        [("deploy:shop", false, false), ("deploy", true, false), ("admin", true, true)]
    {
        let world = running(scope);
        let choice = RetiredChoice { incarnation: Incarnation(1), accepts_loss: false };
        let request = fixture::apply_request("shop", Vec::new());
        let apply = Command::Apply(Box::new(ApplyDeployment { recovers: Some(choice), ..request }));
        let refusal = if may_recover { ErrorCode::NotFound } else { ErrorCode::Forbidden };
        assert_eq!(world.token(apply), Err(refusal), "{scope}");
        assert_eq!(world.token(delete(false)), Ok(()), "{scope}");
        assert_eq!(world.token(delete(true)).is_ok(), may_purge, "{scope}");
    }
}

#[test]
fn the_primary_of_a_restore_is_retired_and_lower_scopes_see_none_of_it() {
    let mut world = World::restored(shop(mount("data")));
    raise_level(&mut world.0, level::NEWEST);
    world.local(delete(false));
    assert!(world.state().awaits_set_aside("jaco_shop_data.c1", &"n1".into()));
    assert!(!world.state().awaits_set_aside("jaco_shop_data", &"n1".into()));
    let state = Arc::new(world.state().clone());
    for (scope, n_volumes) in
        [(TokenScope::Read, 0), (TokenScope::DeployOne("shop".into()), 0), (TokenScope::Deploy, 1)]
    {
        let view = state.visible_to(&Rights { scopes: [scope].into(), privileged: false });
        let volumes = view.retired_deployments.values().flat_map(|retired| &retired.volumes);
        assert_eq!(volumes.count(), n_volumes);
    }
}

#[test]
fn a_purge_erases_a_repository_whose_first_report_comes_later() {
    let mut world = running("admin");
    let incarnation = world.state().deployments["shop"].incarnation;
    world.local(delete(true));
    let key = RepositoryKey { deployment: "shop".into(), incarnation, node: "n1".into() };
    world.report(DataReport::LocalRepository(Box::new(LocalRepository {
        key: key.clone(),
        backups: Vec::new(),
        size: 1,
        attempted_at: WallMs(1),
        omissions: Vec::new(),
        is_erased: false,
    })));
    assert!(world.state().local_repositories[&key].is_erased);
}
