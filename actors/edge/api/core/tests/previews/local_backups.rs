//! Tests of what `apply` and `status` say about local backups, and of whose they are after a deletion.

use crate::world::{World, shop};
use jaco_api_core::backups::local_views::{announce, status};
use jaco_model::Revision;
use jaco_model::command::Command;

const DB: &str = "db: {image: 'store:1', volumes: ['data:/data']}";

#[test]
fn a_directory_that_counts_as_source_code_is_named() {
    let mut world = World::new();
    let mut request = jaco_fixtures::apply_request(world.compile(DB));
    let db = request.spec.services.get_mut("db").unwrap();
    db.container.mounts.push(jaco_fixtures::bind("/srv/shop/app"));
    request.origin.directory = "/srv/shop".to_owned();
    world.send(Command::Apply(Box::new(request))).unwrap();

    let view = status(&world.state, &shop()).unwrap();
    assert!(view.enabled, "the volume has backups");
    let [omission] = &view.left_out[..] else { panic!("{view:?}") };
    assert!(omission.reason.starts_with("/srv/shop/app counts as source code"), "{view:?}");
    assert_eq!(announce(&world.state, &shop(), Revision(1)).left_out, view.left_out);
}

#[test]
fn an_incarnation_lasts_as_long_as_the_data() {
    for deletes_volumes in [false, true] {
        let mut world = World::running(DB);
        let first = world.state.incarnation_of(&shop());
        if deletes_volumes {
            crate::retired_deployments::retire(&mut world);
        } else {
            world.delete(false);
        }
        world.apply(&world.compile(DB));
        assert_eq!(world.state.incarnation_of(&shop()) != first, deletes_volumes);
    }
}
