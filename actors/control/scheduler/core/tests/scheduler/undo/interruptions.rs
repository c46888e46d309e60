//! Tests of the commands and faults that meet an undo, or the backups before new code.

use super::{DB, FILES, command, deploy, deployed, fill, phases, refusal, revision, settle, undo};
use crate::world::{World, data, moves, shop};
use jaco_model::command::{Command, Rescue, ResourceChange};
use jaco_model::entity::{DataPhase, Node, ObjectKey, Role};
use jaco_model::new_code::{DeployBackup, NoBackup};
use jaco_model::spec::ObjectKind;
use jaco_model::{ErrorCode, Revision};
use std::collections::BTreeMap;
use std::time::Duration;

/// Like [`deployed`], with more words for `web`, a third node `c`, and the secret `password`.
fn deployed_with(words: &str) -> World {
    let mut world = World::new(3);
    let create = ResourceChange::CreateObject {
        key: password(),
        content: "1".into(),
        labels: BTreeMap::new(),
    };
    world.send(create.into()).unwrap();
    let [first, second] = [1, 2].map(|image| format!("web image={image} {words}"));
    world.apply(revision(&[DB, FILES, "cache hosts=c", &first])).unwrap();
    world.converge();
    deploy(&mut world, &[DB, FILES, "cache hosts=c", &second]);
    world
}

fn password() -> ObjectKey {
    ObjectKey { kind: ObjectKind::Secret, name: "password".into(), deployment: None }
}

fn rotation(revoke: bool) -> Command {
    ResourceChange::RotateObject { key: password(), content: "2".into(), roll: true, revoke }.into()
}

fn rescue(world: &World) -> Command {
    let recovery = jaco_fixtures::first_rescue();
    let reachable = [world.node_id("b")].into();
    Command::Rescue(Box::new(Rescue { node: world.node_id("a"), raft_id: 9, recovery, reachable }))
}

#[test]
fn only_other_code_on_a_node_that_is_down_refuses_it() {
    let mut world = deployed_with("hosts=a");
    world.set_alive("c", false);
    world.state.way_back(&shop(), None).unwrap();

    let mut world = deployed_with("hosts=c");
    let shown = command(&world, None);
    world.set_alive("c", false);
    world.converge();
    let fault = refusal(&world, 1);
    assert!(fault.message.starts_with("web of revision 2 may still run on c"), "{fault}");
    assert!(fault.detail("hint").unwrap().contains("`jaco node remove --force c`"));
    assert_eq!(world.send(shown.clone()).unwrap_err().code, ErrorCode::NodeLost);
    assert!(world.state.data_operations.is_empty());

    world.remove_node("c");
    world.send(shown).unwrap();
}

#[test]
fn other_code_refuses_it_also_if_its_slot_is_removed_while_its_node_is_down() {
    let mut world = deployed_with("hosts=c");
    world.set_alive("c", false);
    for setting in 0..2 {
        world
            .apply(revision(&[DB, FILES, &format!("cache hosts=a env=SETTING:{setting}")]))
            .unwrap();
        settle(&mut world);
        world.advance(Duration::from_mins(1));
        settle(&mut world);
        assert!(world.state.replicas.values().all(|slot| slot.service.as_str() != "web"));
        let fault = refusal(&world, 1);
        assert!(fault.message.starts_with("web of revision 2 may still run on c"), "{fault}");
    }
    world.set_alive("c", true);
    world.state.way_back(&shop(), Some(Revision(1))).unwrap();
}

#[test]
fn other_code_whose_node_goes_down_during_the_work_fails_it() {
    for is_stopping in [false, true] {
        let mut world = deployed_with("hosts=c");
        world.send(command(&world, None)).unwrap();
        fill(&mut world, "db");
        if is_stopping {
            fill(&mut world, "files");
            world.set_alive("c", false);
            world.converge();
        } else {
            world.set_alive("c", false);
            fill(&mut world, "files");
        }
        assert_eq!(phases(&world), [DataPhase::Failed; 2]);
        assert_eq!(world.state.deployments[&shop()].revision, Revision(2));
    }
}

#[test]
fn undone_code_does_not_return_when_its_last_node_goes_down() {
    let mut world = World::new(4);
    let [first, second] =
        [1, 2].map(|image| format!("web image={image} hosts=c,d after=db after=files"));
    world.apply(revision(&[DB, FILES, &first])).unwrap();
    world.converge();
    deploy(&mut world, &[DB, FILES, &second]);
    let web = world.state.instances.values().find(|own| own.service.as_str() == "web").unwrap();
    let replica = web.id.replica.clone();
    let node = web.node.clone();

    world.send(command(&world, None)).unwrap();
    fill(&mut world, "db");
    fill(&mut world, "files");
    world.converge();
    assert_eq!(phases(&world), [DataPhase::Switched; 2]);
    let epoch = world.state.nodes[&node].liveness_epoch + 1;
    world.send(Command::SetLiveness { node, up: false, epoch, evidence: Vec::new() }).unwrap();
    settle(&mut world);

    let past = world.state.replicas[&replica].past.iter();
    assert_eq!(past.filter(|own| own.revision == Revision(2)).count(), 1);
    let present = Vec::from_iter(world.state.instances_of(&replica).map(|own| own.revision));
    assert_eq!(present, [Revision(3)]);
}

#[test]
fn a_rotation_a_rescue_or_a_deletion_during_the_work_fails_all() {
    let interruptions: [fn(&World) -> Command; 3] = [
        |_| rotation(false),
        rescue,
        |_| Command::Delete { deployment: shop(), volumes: false, purge: false },
    ];
    for interruption in interruptions {
        for filled in [&["db"][..], &["db", "files"][..]] {
            let mut world = deployed_with("hosts=a secret=password");
            world.send(command(&world, None)).unwrap();
            for service in filled {
                fill(&mut world, service);
            }
            world.send(interruption(&world)).unwrap();
            assert_eq!(phases(&world), [DataPhase::Failed; 2]);
            assert!(world.state.volume_copies.values().all(|copy| copy.role == Role::Removing));
        }
    }
}

#[test]
fn a_secret_is_named_if_it_was_rotated_after_the_backup() {
    let rotated = |world: &World| {
        let way = world.state.way_back(&shop(), None).unwrap();
        let spec = &world.state.current(&shop()).unwrap().spec;
        Vec::from_iter(way.rotated_secrets(&world.state, spec))
    };
    for revoke in [false, true] {
        let mut world = deployed_with("secret=password");
        assert!(rotated(&world).is_empty());
        world.send(rotation(revoke)).unwrap();
        assert_eq!(rotated(&world), ["password"]);
    }
}

#[test]
fn it_takes_the_place_of_a_backup_but_not_of_a_move() {
    let db = "db volume=data backup=offsite";
    let spec = revision(&[]);
    let mut world = World::new(2);
    assert_eq!(data::run(&mut world, &spec, "target"), "");
    world.apply(revision(&[db, "web image=1"])).unwrap();
    settle(&mut world);
    deploy(&mut world, &[db, "web image=2"]);

    let other = super::kinds_of_data::other_host(&world);
    assert_eq!(moves::run(&mut world, &spec, &format!("db to {other}")), "");
    assert_eq!(world.send(command(&world, None)).unwrap_err().code, ErrorCode::InUse);
    assert_eq!(data::run(&mut world, &spec, "cancel db"), "");
    settle(&mut world);

    assert_eq!(data::run(&mut world, &spec, "backup db"), "");
    world.send(command(&world, None)).unwrap();
    let open = Vec::from_iter(world.state.open_operations());
    assert!(open.len() == 1 && open[0].is_undo(), "{open:?}");
}

/// Requests backups for which nothing waits, so that only `interrupt` ends them. Returns those of `a` and `b`.
fn outcomes_after(mut world: World, interrupt: impl FnOnce(&mut World)) -> [DeployBackup; 2] {
    let next = revision(&[DB, FILES, "web image=3 replicas=0"]);
    world.send_unchanged(jaco_fixtures::apply(next)).unwrap();
    let nodes = ["a", "b"].map(|host| world.node_id(host));
    interrupt(&mut world);
    let code = world.state.current(&shop()).unwrap().new_code.as_ref().unwrap();
    nodes.map(|node| code.backups[&node].clone())
}

#[test]
fn the_loss_of_a_node_ends_only_its_own_pending_backup() {
    let expected = [DeployBackup::Pending, DeployBackup::Missing(NoBackup::NodeLost)];
    let go_down = |world: &mut World| {
        let Node { id, liveness_epoch, .. } = Node::clone(&world.state.nodes[&world.node_id("b")]);
        let epoch = liveness_epoch + 1;
        world
            .send(Command::SetLiveness { node: id, up: false, epoch, evidence: Vec::new() })
            .unwrap();
    };
    assert_eq!(outcomes_after(deployed(), go_down), expected);
    assert_eq!(outcomes_after(deployed(), |world| world.remove_node("b")), expected);
}

#[test]
fn a_rescue_or_a_switch_ends_all_pending_backups() {
    let expected = [NoBackup::Interrupted, NoBackup::Interrupted].map(DeployBackup::Missing);
    let outcomes = outcomes_after(deployed(), |world| {
        let command = rescue(world);
        world.send(command).unwrap();
    });
    assert_eq!(outcomes, expected);

    let mut undone = deployed();
    undo(&mut undone, None);
    let outcomes = outcomes_after(undone, |world| {
        assert_eq!(data::run(world, &revision(&[]), "promote db 0"), "");
        settle(world);
    });
    assert_eq!(outcomes, expected);
}
