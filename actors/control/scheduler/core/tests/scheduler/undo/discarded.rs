//! Tests of the hints and the backups that remain after an undo has discarded revisions.

use super::{DB, FILES, TO_FIRST, deploy, deployed, refusal, revision, settle, undo};
use crate::world::{World, shop};
use jaco_model::Revision;

/// Returns a cluster whose revision 6 has undone the deploys 2 to 5.
fn undone() -> World {
    let mut world = deployed();
    for image in 3..=5 {
        deploy(&mut world, &[DB, FILES, &format!("web image={image}")]);
    }
    undo(&mut world, Some(1));
    world
}

fn deploy_without_backup(world: &mut World, image: u32) {
    world.apply(revision(&[DB, FILES, &format!("web image={image}")])).unwrap();
    settle(world);
}

fn is_kept(world: &World, number: u64) -> bool {
    world.state.kept_deploys(&shop()).iter().any(|(record, _)| record.number.0 == number)
}

#[test]
fn no_hint_offers_what_an_undo_has_discarded() {
    let mut world = undone();
    deploy_without_backup(&mut world, 7);
    let fault = refusal(&world, 6);
    let hint = fault.detail("hint").unwrap();
    let restore = "`jaco rollback shop --to 1` and then `jaco volume restore shop/db";
    assert!(hint.starts_with(restore) && hint.contains(" --skip-jobs`"), "{hint}");
    assert!(hint.contains(TO_FIRST), "{hint}");
    assert_eq!(world.state.undo_command(&shop(), Revision(5)), None);
}

#[test]
fn the_backup_of_an_undo_stays_while_that_is_in_force_and_recent() {
    let mut world = undone();
    deploy_without_backup(&mut world, 7);
    for image in 8..=10 {
        assert!(is_kept(&world, 2), "before revision {image}");
        deploy(&mut world, &[DB, FILES, &format!("web image={image}")]);
    }
    assert!(!is_kept(&world, 2));

    let mut world = undone();
    undo(&mut world, None);
    assert!(!is_kept(&world, 2), "the undo is undone");
}

#[test]
fn deploys_without_a_backup_displace_none() {
    let mut world = deployed();
    for image in 3..=6 {
        deploy_without_backup(&mut world, image);
    }
    assert!(is_kept(&world, 2));
}
