//! A deletion with volumes can be taken back until it expires or is purged.

use crate::deletions::{create_secret, secrets};
use crate::world::{World, shop};
use jaco_api_core::deletion::{Deletion, Recovery, retired_hint};
use jaco_api_core::{Options, Requester};
use jaco_endpoints::view::DeletedView;
use jaco_model::access::{Rights, TokenScope};
use jaco_model::command::{Command, DataReport, VolumeReport};
use jaco_model::entity::{Node, NodeStatus};
use jaco_model::retired_deployment::{
    RETIRED_KEPT_MAX, RETIRED_KEPT_MIN, RetiredDeployment, RetiredPhase, RetiredReport, RetiredTask,
};
use jaco_model::{ErrorCode, Fault, Millis, NodeId};
use jaco_queries::live_content;
use jaco_reports::deletion_obstacle;
use std::collections::BTreeSet;
use std::sync::Arc;

const SITE: &str = "db: {image: 'postgres:15'}, files: {image: app, volumes: ['data:/data']}";
const DATA: &str = "jaco_shop_data";

fn month_old() -> World {
    let mut world = World::crowded(SITE);
    create_secret(&mut world, "password");
    world.pass_days(30);
    world
}

fn newest(world: &World) -> RetiredDeployment {
    let records = world.state.retired_deployments_of(&shop());
    records.max_by_key(|retired| retired.retired_at).unwrap().clone()
}

fn report(world: &mut World, retired: &RetiredDeployment, node: &NodeId, report: RetiredReport) {
    let report =
        DataReport::Retired { key: retired.key.clone(), retired_at: retired.retired_at, report };
    world.send(jaco_fixtures::data::report(node, report)).unwrap();
}

/// Lets the nodes finish their tasks, and remove the volumes that are marked for it.
fn finish_tasks(world: &mut World) {
    let state = world.state.clone();
    for retired in state.retired_deployments.values() {
        for (node, pending) in &retired.pending {
            let mut volumes = BTreeSet::new();
            if pending.task == RetiredTask::SetAside {
                let own = retired.volumes.iter().filter(|volume| volume.node == *node);
                volumes.extend(own.map(|volume| volume.name.clone()));
            }
            report(world, retired, node, RetiredReport::Done { task: pending.task, volumes });
        }
    }
    for volume in state.volumes.values().filter(|volume| volume.removing) {
        let volumes = vec![VolumeReport {
            name: volume.name.clone(),
            deployment: shop(),
            key: volume.key.clone(),
            driver: volume.driver.clone(),
            present: false,
        }];
        let node = volume.node.clone();
        world.send(Command::Report { node, instances: Vec::new(), volumes }).unwrap();
    }
}

pub(crate) fn retire(world: &mut World) {
    world.delete(true);
    finish_tasks(world);
}

fn select(world: &World, source: &str, accepts_loss: bool) -> Result<Recovery, Fault> {
    Recovery::select(&world.state, &Requester::local(), &shop(), source, accepts_loss)
}

fn recover(world: &mut World, source: &str, services: &str) {
    let recovery = select(world, source, false).unwrap();
    let before = std::mem::replace(&mut world.state, recovery.state);
    let mut decision = world.decide(&world.compile(services), Options::default());
    decision.command.recovers = Some(recovery.choice);
    world.state = before;
    world.commit(&decision);
}

#[test]
fn the_data_its_nodes_and_its_secret_come_back_also_after_a_plain_deletion() {
    for is_deleted_first in [false, true] {
        let mut world = month_old();
        let incarnation = world.state.incarnation_of(&shop());
        if is_deleted_first {
            world.delete(false);
        }
        retire(&mut world);
        assert!(secrets(&world).is_empty() && world.state.volumes.is_empty());
        assert!(live_content(&world.state).iter().any(|content| content.as_str() == "password"));
        world.pass_days(6);

        recover(&mut world, "@local", SITE);
        assert_eq!([world.nodes_of("db"), world.nodes_of("files")], [["a"], ["a"]]);
        assert_eq!(secrets(&world), ["password"]);
        assert_eq!(world.state.incarnation_of(&shop()), incarnation);
        assert!(world.state.task_before_start(&shop(), &"a".into()).is_some());
        finish_tasks(&mut world);
        assert!(world.state.retired_deployments.is_empty());

        retire(&mut world);
        let again = newest(&world);
        assert_eq!(again.expires_at, again.retired_at.after(RETIRED_KEPT_MAX), "it keeps its age");
    }
}

#[test]
fn a_volume_that_the_file_no_longer_mounts_comes_back_too() {
    let mut world = month_old();
    retire(&mut world);
    recover(&mut world, "@local", "app: {image: app}");
    assert!(!world.state.volumes_named(DATA).next().unwrap().removing);
    assert!(world.state.keeps_anonymous_volumes(&(shop(), "db".into())));
}

#[test]
fn no_volume_is_removed_or_recovered_before_its_node_has_set_it_aside() {
    let mut world = month_old();
    world.delete(true);
    let node = NodeId::new("a");
    assert!(world.state.awaits_set_aside(DATA, &node));
    assert!(select(&world, "@local", false).unwrap_err().is_during_deletion());

    let retired = newest(&world);
    let fault = Fault::new(ErrorCode::NoSpace, "the disk is full");
    let hindered = RetiredReport::Hindered { task: RetiredTask::SetAside, fault };
    report(&mut world, &retired, &node, hindered);
    assert!(deletion_obstacle(&world.state, &shop()).unwrap().message.contains("disk is full"));
    let stale = RetiredReport::Done { task: RetiredTask::Return, volumes: BTreeSet::new() };
    report(&mut world, &retired, &node, stale);
    assert!(world.state.awaits_set_aside(DATA, &node));

    finish_tasks(&mut world);
    assert!(!world.state.awaits_set_aside(DATA, &node));
    world.set_status("a", NodeStatus::Down);
    assert_eq!(select(&world, "@local", false).unwrap_err().code, ErrorCode::NodeUnreachable);
}

#[test]
fn a_second_deletion_leaves_the_first_recoverable() {
    let mut world = month_old();
    retire(&mut world);
    let first = newest(&world).key;
    world.apply(&world.compile(SITE));
    assert!(secrets(&world).is_empty());
    let refusal = select(&world, "@local", false).unwrap_err();
    assert!(refusal.detail("hint").unwrap().contains(&first.source()), "{refusal:?}");

    retire(&mut world);
    let second = newest(&world);
    assert_eq!(second.expires_at, second.retired_at.after(RETIRED_KEPT_MIN));
    let latest = select(&world, "@local", false).unwrap();
    assert_eq!(latest.choice.incarnation, second.key.incarnation);
    assert!(latest.warnings.iter().any(|warning| warning.message.contains(&first.source())));
    recover(&mut world, &first.source(), SITE);
    assert_eq!(secrets(&world), ["password"]);
}

#[test]
fn the_scheduler_has_it_erased_and_then_drops_its_record() {
    let mut world = month_old();
    retire(&mut world);
    world.pass_days(7);
    assert_eq!(newest(&world).task_of(&"a".into()), Some(RetiredTask::Erase));
    assert_eq!(world.state.retired_objects().count(), 0);
    assert_eq!(select(&world, "@local", false).unwrap_err().code, ErrorCode::NotFound);
    finish_tasks(&mut world);
    world.wait(RETIRED_KEPT_MIN);
    world.settle();
    assert!(world.state.retired_deployments.is_empty());
}

#[test]
fn a_purge_keeps_containers_of_the_name_from_a_node_until_its_anonymous_volumes_are_gone() {
    for is_just_recovered in [false, true] {
        let mut world = month_old();
        if is_just_recovered {
            retire(&mut world);
            world.is_reporting = false;
            recover(&mut world, "@local", SITE);
            finish_tasks(&mut world);
            world.is_reporting = true;
        }
        assert!(world.state.retired_deployments.is_empty());
        world.send(Command::Delete { deployment: shop(), volumes: true, purge: true }).unwrap();
        world.settle();
        let task_of = |world: &World, node: &str| {
            world.state.task_before_start(&shop(), &node.into()).map(|pending| pending.task)
        };
        assert_eq!(task_of(&world, "a"), Some(RetiredTask::EraseUnmoved), "{is_just_recovered}");
        assert_eq!(task_of(&world, "b"), None);
        finish_tasks(&mut world);
        assert_eq!(task_of(&world, "a"), None);
    }
}

#[test]
fn an_erased_record_awaits_the_repositories_of_a_node_that_is_down() {
    let mut world = month_old();
    retire(&mut world);
    world.send(Command::Delete { deployment: shop(), volumes: true, purge: true }).unwrap();
    finish_tasks(&mut world);
    world.set_status("b", NodeStatus::Down);
    world.pass_days(1);
    assert_eq!(world.state.retired_deployments.len(), 1);
    world.pass_days(8);
    assert!(world.state.retired_deployments.is_empty());
}

#[test]
fn a_late_report_about_the_first_deletion_releases_no_volume_of_the_second() {
    let mut world = month_old();
    retire(&mut world);
    let first = newest(&world);
    recover(&mut world, "@local", SITE);
    finish_tasks(&mut world);
    world.wait(Millis::secs(1));
    world.delete(true);
    let node = NodeId::new("a");
    let done =
        RetiredReport::Done { task: RetiredTask::SetAside, volumes: [DATA.to_owned()].into() };
    report(&mut world, &first, &node, done);
    assert!(world.state.awaits_set_aside(DATA, &node));
}

#[test]
fn a_volume_that_is_older_than_its_deployment_stays_for_its_own_age() {
    let mut world = month_old();
    world.delete(false);
    // A deletion at level 9 leaves the volume without such a record.
    world.state.deleted_deployments.clear();
    world.apply(&world.compile(SITE));
    retire(&mut world);
    let retired = newest(&world);
    assert_eq!(retired.expires_at, retired.retired_at.after(RETIRED_KEPT_MAX));
}

#[test]
fn a_deletion_does_not_wait_for_the_erasure_of_an_earlier_one() {
    let mut world = month_old();
    retire(&mut world);
    let first = newest(&world).key;
    world.apply(&world.compile(SITE));
    retire(&mut world);
    let earlier = Arc::make_mut(world.state.retired_deployments.get_mut(&first).unwrap());
    earlier.phase = RetiredPhase::Erased;
    earlier.pending.insert("a".into(), RetiredTask::Erase.into());
    assert_eq!(deletion_obstacle(&world.state, &shop()), None);

    world.send(Command::Delete { deployment: shop(), volumes: true, purge: true }).unwrap();
    assert!(deletion_obstacle(&world.state, &shop()).is_some());
}

#[test]
fn a_partly_erased_one_is_not_offered_as_whole() {
    let mut world = month_old();
    retire(&mut world);
    let retired = newest(&world);
    let gone = RetiredReport::Gone { volumes: [DATA.to_owned()].into(), is_for_space: true };
    report(&mut world, &retired, &"a".into(), gone);
    assert!(world.state.events.values().any(|event| event.message.contains("short of space")));
    assert!(select(&world, "@local", false).unwrap_err().message.contains(DATA));
    assert!(select(&world, "@local", true).unwrap().state.volumes.is_empty());
}

#[test]
fn the_deletion_says_until_when_and_who_can_take_it_back() {
    let mut world = month_old();
    world.wait(Millis::secs(1));
    let before = world.state.clone();
    world.send(Command::Delete { deployment: shop(), volumes: true, purge: false }).unwrap();
    let rights = Rights { scopes: [TokenScope::DeployOne(shop())].into(), privileged: false };
    let mut view = DeletedView::default();
    Deletion { name: &shop(), before: &before, after: &world.state }
        .describe_retirement(&rights, &mut view);
    assert_eq!(view.retired_until, Some(newest(&world).expires_at.to_string()));
    assert_eq!(view.restore_command.unwrap(), "jaco apply --name shop --restore-from @local");
    assert_eq!(view.notes, ["Only a token with the scope deploy or admin can do that."]);

    let confined = Requester { rights, ..Requester::local() };
    let refusal = Recovery::select(&world.state, &confined, &shop(), "@local", false).unwrap_err();
    assert_eq!(refusal.code, ErrorCode::Forbidden);
}

#[test]
fn the_deletion_names_a_node_that_is_short_of_space() {
    let mut world = month_old();
    for name in ["a", "b"] {
        let node = Arc::make_mut(world.state.nodes.get_mut(&NodeId::new(name)).unwrap());
        node.facts.conditions.push(Node::DISK_PRESSURE.to_owned());
    }
    let before = world.state.clone();
    world.send(Command::Delete { deployment: shop(), volumes: true, purge: false }).unwrap();
    let mut view = DeletedView::default();
    Deletion { name: &shop(), before: &before, after: &world.state }
        .describe_retirement(&Requester::local().rights, &mut view);
    assert_eq!(
        view.notes,
        ["a is short of space now, so it may erase its part of the data at once."]
    );
}

#[test]
fn a_repeated_deletion_offers_the_way_back_first_and_only_what_the_caller_may_do() {
    let mut world = month_old();
    retire(&mut world);
    let hint = |scope: TokenScope| {
        retired_hint(&world.state, &shop(), &Rights { scopes: [scope].into(), privileged: false })
    };
    let way_back = "its data is retired already; `jaco apply --name shop --restore-from @local` \
                    brings it back";
    assert_eq!(hint(TokenScope::DeployOne(shop())), None);
    assert_eq!(hint(TokenScope::Deploy).unwrap(), way_back);
    assert_eq!(
        hint(TokenScope::Admin).unwrap(),
        format!("{way_back}, and `jaco delete shop --purge` erases it for good")
    );
}

#[test]
fn a_purge_counts_the_earlier_deletions() {
    let mut world = month_old();
    retire(&mut world);
    let before = world.state.clone();
    world.send(Command::Delete { deployment: shop(), volumes: true, purge: true }).unwrap();
    let mut view = DeletedView::default();
    Deletion { name: &shop(), before: &before, after: &world.state }.describe_purge(&mut view);
    assert_eq!(view.notes, ["The data of 1 earlier deletion is erased for good."]);
}
