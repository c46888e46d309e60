//! The commands that would part a project's data, or that need a target or a right.

use super::{SITE, Site, plain, project};
use crate::world::{World, data, fault, moves, shop};
use jaco_fixtures::data::backup_spec;
use jaco_fixtures::rollback_request;
use jaco_model::Revision;
use jaco_model::command::{Command, Rollback};
use jaco_model::spec::DeploymentSpec;
use jaco_state::Candidate;
use std::collections::BTreeSet;

fn backed_up(services: &str, target: &str) -> DeploymentSpec {
    let mut spec = project(services);
    let keys = spec.project_data.as_mut().unwrap();
    keys.standby = None;
    keys.backup = Some(*backup_spec(target));
    spec
}

#[test]
fn data_on_two_nodes_is_not_joined() {
    for data in ["volume=uploads", "bind=/srv/web", "image=volume"] {
        let mut site = Site::started(plain(&format!("db volume=data hosts=a; web {data} hosts=b")));
        let refusal =
            site.world.apply(project(&format!("db volume=data; web {data}"))).unwrap_err();
        assert!(refusal.message.ends_with("db on a; web on b"), "{data}: {refusal}");
        assert_eq!(refusal.detail("hint"), Some("`jaco move shop/ --to a` gathers it"));
        assert_eq!(site.world.state.deployments[&shop()].revision, Revision(1));
    }
}

#[test]
fn no_rollback_joins_data_that_has_been_parted() {
    let mut site = Site::started(project(SITE));
    let other = site.standby_host();
    site.roll_out(plain(SITE));
    assert_eq!(site.run(moves::run, &format!("web to {other}")), "");
    site.wait(0);
    let rollback = |cause| {
        Command::Rollback(Rollback { to: Some(Revision(1)), cause, ..rollback_request("shop") })
    };
    assert_eq!(site.world.send(rollback(None)).unwrap_err().detail("field"), Some("x-jaco"));
    site.world.send(rollback(Some(fault("start_timeout", None)))).unwrap();
    assert_eq!(site.world.state.project_group(&shop()), None);
}

#[test]
fn replicas_that_cannot_share_the_node_are_refused() {
    for (web, is_allowed) in [
        ("volume=uploads", true),
        ("volume=own per_replica", false),
        ("volume=uploads max_per_node=1", false),
        ("volume=uploads port=8080", false),
    ] {
        let mut site = Site::started(project(&format!("web {web}")));
        let scale = Command::Scale { deployment: shop(), services: [("web".into(), 2)].into() };
        assert_eq!(site.world.send(scale).is_ok(), is_allowed, "{web}");
    }
}

#[test]
fn the_backup_of_a_project_needs_a_target() {
    let refusal = World::new(3).apply(backed_up(SITE, "offsite")).unwrap_err();
    assert_eq!(refusal.detail("field"), Some("x-jaco.backup.to"));
}

#[test]
fn a_copy_of_a_host_directory_needs_the_privileged_right() {
    let is_allowed = |site: &Site, spec: DeploymentSpec| {
        let new = Candidate { spec: &spec, images: None, privileged_volumes: &BTreeSet::new() };
        site.world.state.check_unprivileged(new).is_ok()
    };
    assert!(is_allowed(&Site::started(plain(SITE)), project(SITE)));

    let services = "db bind=/srv/db";
    let mut site = Site::started(plain(services));
    assert!(!is_allowed(&site, project(services)));
    assert!(!is_allowed(&site, backed_up(services, "offsite")));
    site.run(data::run, "target");
    site.roll_out(backed_up(services, "offsite"));
    assert!(is_allowed(&site, backed_up("db bind=/srv/db; web volume=uploads", "offsite")));
    assert!(!is_allowed(&site, backed_up(services, "other")));
}
