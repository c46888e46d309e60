//! A tag that has moved replaces no database, and brings back no image that was rolled back.

use crate::world::{World, answer, shop};
use jaco_api_core::{Decision, Facts, Need, Options};
use jaco_endpoints::view::{ResolveImage, RollbackRequest};
use jaco_model::command::{Command, Rollback};
use jaco_model::data::ImageLayout;
use jaco_model::entity::ImagePin;
use jaco_model::{ErrorCode, Fault};

const DB: &str = "db: {image: 'postgres:15', volumes: ['data:/var/lib/postgresql/data']}";
const APPS: &str = "api: {image: api}, web: {image: web}";

/// Decides an apply while each tag has the digest `REFERENCE@VERSION`. Images of different versions
/// have different C libraries.
fn decide(world: &World, services: &str, version: u32, resolve_image: ResolveImage) -> Decision {
    let registry = |need: Need, facts: &mut Facts| match need {
        Need::Images(queries) => {
            for query in queries {
                let pin = ImagePin::registry(&query.reference, digest(&query.reference, version));
                facts.images.insert(query, Ok(pin.into()));
            }
        }
        Need::Layouts(queries) => {
            for query in queries {
                let c_library = query.image.pin.digest.split('@').next_back().map(str::to_owned);
                facts.layouts.insert(query, Ok(ImageLayout { c_library, ..Default::default() }));
            }
        }
        other => answer(other, facts),
    };
    let options = Options { resolve_image, ..Options::default() };
    world.try_decide_by(&world.compile(services), options, registry).unwrap()
}

fn digest(reference: &str, version: u32) -> String {
    format!("{}@{version}", reference.replace(':', ""))
}

fn apply(world: &mut World, services: &str, version: u32) -> Decision {
    let decision = decide(world, services, version, ResolveImage::Always);
    world.commit(&decision);
    decision
}

fn digests(decision: &Decision) -> Vec<&str> {
    decision.command.images.values().map(|pin| pin.digest.as_str()).collect()
}

#[test]
fn a_database_keeps_its_image_and_the_plan_names_the_newer_one() {
    let mut world = World::new();
    apply(&mut world, &format!("{DB}, web: {{image: web}}"), 1);
    let edited = apply(&mut world, &format!("{DB}, web: {{image: web, environment: [A=1]}}"), 2);
    assert_eq!(digests(&edited), ["postgres15@1", "web@2"]);
    let [notice] = edited.warnings.as_slice() else { panic!("{:?}", edited.warnings) };
    assert!(notice.is_notice() && notice.message.contains("a newer one, postgres15@2"), "{notice}");
}

#[test]
fn it_also_keeps_it_under_a_new_name_and_while_it_is_deleted() {
    let mut world = World::new();
    apply(&mut world, DB, 1);
    assert_eq!(digests(&apply(&mut world, &DB.replace("db:", "main:"), 2)), ["postgres15@1"]);
    world.delete(false);
    world.pass_days(30);
    assert_eq!(digests(&apply(&mut world, DB, 2)), ["postgres15@1"]);
    world.delete(true);
    assert_eq!(digests(&decide(&world, DB, 2, ResolveImage::Always)), ["postgres15@2"]);
}

#[test]
fn each_way_to_ask_for_the_new_image_warns_of_another_c_library() {
    let mut world = World::new();
    apply(&mut world, DB, 1);
    let followed = DB.replace("volumes:", "x-jaco: {follow_image: true}, volumes:");
    for (services, when, expected) in [
        (DB, ResolveImage::Newest, "postgres15@2"),
        (&followed, ResolveImage::Always, "postgres15@2"),
        (&DB.replace(":15", ":15.9"), ResolveImage::Changed, "postgres15.9@2"),
    ] {
        let decision = decide(&world, services, 2, when);
        assert_eq!(digests(&decision), [expected]);
        let changes = Vec::from_iter(decision.data_changes().filter_map(Fault::data_change));
        assert_eq!(changes, ["collation"], "{services}");
    }
    let same_library = decide(&world, &DB.replace(":15", ":15.9"), 1, ResolveImage::Always);
    assert_eq!(same_library.data_changes().count(), 0);
}

#[test]
fn an_image_that_was_rolled_back_returns_only_on_request() {
    let mut world = World::new();
    apply(&mut world, APPS, 1);
    apply(&mut world, APPS, 2);
    world.roll_back();
    // The history is shorter than this.
    for edit in 0..15 {
        let services = APPS.replace("image: web", &format!("image: web, environment: [A={edit}]"));
        let decision = apply(&mut world, &services, 2);
        assert_eq!(digests(&decision), ["api@1", "web@1"]);
        assert!(decision.warnings.iter().all(|warning| warning.code == ErrorCode::RolledBack));
        assert_eq!(decision.warnings.len(), 2);
    }
    assert_eq!(digests(&decide(&world, APPS, 3, ResolveImage::Always)), ["api@3", "web@3"]);
    let asked = decide(&world, APPS, 2, ResolveImage::Newest);
    assert_eq!(digests(&asked), ["api@2", "web@2"]);
    world.commit(&asked);
    assert!(world.state.deployments[&shop()].rejected_images.is_empty());
}

#[test]
fn an_automatic_rollback_rejects_only_the_image_that_has_failed() {
    let mut world = World::new();
    apply(&mut world, APPS, 1);
    apply(&mut world, APPS, 2);
    let cause = Some(Fault::new(ErrorCode::Unhealthy, "it has failed").with_service("web"));
    let rollback = Rollback { cause, ..world.decide_rollback(&RollbackRequest::default()).command };
    world.send(Command::Rollback(rollback)).unwrap();
    assert_eq!(digests(&decide(&world, APPS, 2, ResolveImage::Always)), ["api@2", "web@1"]);
}
