//! A tag that has moved replaces no database, and brings back no image that was rolled back.

use crate::world::{World, answer, shop};
use jaco_api_core::{Decision, Facts, FoundImage, Need, Options};
use jaco_endpoints::view::{ResolveImage, RollbackRequest};
use jaco_model::command::{Command, ResourceChange, Rollback};
use jaco_model::data::ImageLayout;
use jaco_model::entity::{ImagePin, StoredImage};
use jaco_model::image::canonical_reference;
use jaco_model::{ContentId, ErrorCode, Fault, WallMs};

const DB: &str = "db: {image: 'postgres:15', volumes: ['data:/var/lib/postgresql/data']}";
const APPS: &str = "api: {image: api}, web: {image: web}";
/// Keeps the notice about the overlap of a worker out of the warnings.
const START_FIRST: &str = "deploy: {update_config: {order: start-first}}";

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

/// Records a copy of each image of a decision, and commits the decision.
fn store_and_commit(world: &mut World, decision: &Decision) {
    for (service, found) in decision.pins.to_share(&decision.command.spec) {
        let copy = StoredImage {
            references: [canonical_reference(&found.pin.reference)].into(),
            content: ContentId::new(&found.pin.digest),
            digest: found.pin.digest,
            local: false,
            size: 0,
            arch: String::new(),
            pushed: false,
            stored_at: WallMs(0),
            deployment: None,
        };
        if let Some(record) = decision.pins.to_record(&world.state, &service.name, copy) {
            world.send(ResourceChange::StoreImage(record).into()).unwrap();
        }
    }
    world.commit(decision);
}

fn apply_and_store(world: &mut World, services: &str, version: u32, when: ResolveImage) {
    let decision = decide(world, services, version, when);
    store_and_commit(world, &decision);
}

fn tagged<'a>(world: &'a World, reference: &str) -> Option<&'a str> {
    world.state.image_by_reference(reference).map(|image| image.digest.as_str())
}

fn digests(decision: &Decision) -> Vec<&str> {
    decision.command.images.values().map(|pin| pin.digest.as_str()).collect()
}

#[test]
fn a_database_keeps_its_image_and_the_plan_names_the_newer_one() {
    let mut world = World::new();
    apply(&mut world, &format!("{DB}, web: {{image: web}}"), 1);
    let web = format!("web: {{image: web, environment: [A=1], {START_FIRST}}}");
    let edited = apply(&mut world, &format!("{DB}, {web}"), 2);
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
        let services = APPS
            .replace("image: web", &format!("image: web, environment: [A={edit}], {START_FIRST}"));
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
fn an_image_that_is_kept_after_a_rollback_does_not_take_its_tag_back() {
    let mut world = World::new();
    apply_and_store(&mut world, APPS, 1, ResolveImage::Always);
    apply_and_store(&mut world, APPS, 2, ResolveImage::Always);
    world.roll_back();
    let stored = world.state.images.clone();
    for when in [ResolveImage::Always, ResolveImage::Changed, ResolveImage::Never] {
        apply_and_store(&mut world, APPS, 2, when);
        assert_eq!(tagged(&world, "web"), Some("web@2"), "{when:?}");
    }
    let outage = |need: Need, facts: &mut Facts| match need {
        Need::Images(queries) => {
            for query in queries {
                let warning = Some("the registry does not answer".to_owned());
                let found = FoundImage { warning, ..query.current.clone().unwrap().into() };
                facts.images.insert(query, Ok(found));
            }
        }
        other => answer(other, facts),
    };
    let options = Options { resolve_image: ResolveImage::Always, ..Options::default() };
    let decision = world.try_decide_by(&world.compile(APPS), options, outage).unwrap();
    store_and_commit(&mut world, &decision);
    assert!(world.state.images == stored);
}

#[test]
fn a_kept_database_image_is_stored_without_its_tag() {
    let mut world = World::new();
    apply(&mut world, DB, 1);
    apply_and_store(&mut world, DB, 2, ResolveImage::Always);
    assert!(world.state.images.contains_key("postgres15@1"));
    assert_eq!(tagged(&world, "postgres:15"), None);

    world.delete(false);
    world.pass_days(30);
    apply_and_store(&mut world, &format!("{DB}, web: {{image: web}}"), 2, ResolveImage::Always);
    assert!(world.state.images.contains_key("postgres15@1"));
    assert_eq!(tagged(&world, "postgres:15"), None);

    apply_and_store(&mut world, DB, 2, ResolveImage::Newest);
    assert_eq!(tagged(&world, "postgres:15"), Some("postgres15@2"));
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
