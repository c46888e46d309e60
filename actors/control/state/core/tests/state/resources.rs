//! Tests of secrets and images, and of the revisions that pin them.

use crate::feature_level::raise_level;
use crate::fixture::{self, Harness};
use jaco_model::WallMs;
use jaco_model::command::{Command, KeyringChange, ResourceChange};
use jaco_model::entity::{ClusterNetwork, Credential, CredentialKey, ObjectKey, StoredImage};
use jaco_model::spec::{FileMount, FileSource, ObjectKind, ObjectRef};
use jaco_model::{DeploymentName, ErrorCode, level};
use jaco_queries::{earlier_versions, live_content};
use jaco_state::State;
use std::collections::BTreeSet;

pub(crate) fn key(deployment: Option<&str>) -> ObjectKey {
    ObjectKey {
        kind: ObjectKind::Secret,
        name: "token".to_owned(),
        deployment: deployment.map(Into::into),
    }
}

fn change(harness: &mut Harness, change: ResourceChange) -> Result<(), ErrorCode> {
    harness.run(Command::ChangeResource { change }).map(drop).map_err(|fault| fault.code)
}

/// Creates one resource of each kind. `shop` mounts the cluster's secret, and `blog` its own secret
/// of the same name.
pub(crate) fn with_one_of_each() -> Harness {
    let mut harness = Harness::initialised();
    harness
        .run(Command::ChangeKeyring {
            node: "n1".into(),
            change: KeyringChange::Enrol("ab".to_owned()),
        })
        .expect("the command is accepted");
    change(
        &mut harness,
        ResourceChange::CreateNetwork(ClusterNetwork {
            name: "proxy".to_owned(),
            internal: true,
            labels: [].into(),
        }),
    )
    .expect("the command is accepted");
    store_image(&mut harness, "sha256:first");
    let scope = CredentialKey { deployment: Some("blog".into()), registry: "ghcr.io".to_owned() };
    let credential = Credential {
        key: scope,
        username: "me".to_owned(),
        content: "password".into(),
        updated_at: WallMs(0),
    };
    change(&mut harness, ResourceChange::StoreCredential(credential))
        .expect("the command is accepted");
    for (name, scope, content) in [("shop", None, "old"), ("blog", Some("blog"), "own")] {
        change(
            &mut harness,
            ResourceChange::CreateObject {
                key: key(scope),
                content: content.into(),
                labels: [].into(),
            },
        )
        .expect("the command is accepted");
        let object = ObjectRef {
            kind: ObjectKind::Secret,
            name: "token".to_owned(),
            external: true,
            uid: 0,
            gid: 0,
            mode: 0o444,
        };
        let mut web = fixture::service("web", 1);
        web.container.files.push(FileMount {
            source: FileSource::Object(object),
            content: content.into(),
            target: "/t".to_owned(),
            read_only: true,
        });
        harness
            .run(fixture::apply_command(name, vec![web, fixture::service("db", 1)]))
            .expect("the command is accepted");
    }
    harness
}

#[test]
fn a_rotation_revises_only_the_users_and_old_values_stay_for_a_rollback() {
    let mut harness = with_one_of_each();
    let summaries = |harness: &Harness| {
        ["shop", "blog"].map(|name| {
            harness.state.current(&DeploymentName::from(name)).unwrap().summary.to_string()
        })
    };
    for (roll, expected) in [(false, "create"), (true, "change web"), (true, "change web")] {
        change(
            &mut harness,
            ResourceChange::RotateObject {
                key: key(None),
                content: "new".into(),
                roll,
                revoke: false,
            },
        )
        .unwrap();
        assert_eq!(summaries(&harness), [expected, "create"]);
        assert_eq!(harness.state.object(&key(None)).unwrap().version, 2);
    }
    for (force, expected) in
        [(false, Err(ErrorCode::InUse)), (true, Ok(())), (true, Err(ErrorCode::NotFound))]
    {
        assert_eq!(
            change(&mut harness, ResourceChange::RemoveObject { key: key(None), force }),
            expected
        );
    }
    assert!(
        live_content(&harness.state)
            .iter()
            .map(|content| content.as_str())
            .eq(["archive", "new", "old", "own", "password"])
    );
}

#[test]
fn a_rollback_restores_an_earlier_version_unless_it_was_revoked() {
    let mut harness = with_one_of_each();
    raise_level(&mut harness, level::FLOOR);
    let mut rotate_and_roll_back = |content: &str, revoke| {
        let (key, content) = (key(None), content.into());
        change(&mut harness, ResourceChange::RotateObject { key, content, roll: true, revoke })
            .unwrap();
        harness.run(fixture::rollback(Some(1), None)).unwrap();
        harness.state.clone()
    };
    let seen = |state: &State| {
        let users = state.object_users(state.object(&key(None)).unwrap());
        let earlier = earlier_versions(state, state.current(&"shop".into()).unwrap());
        (Vec::from_iter(users[0].versions.clone()), Vec::from_iter(earlier))
    };
    let state = rotate_and_roll_back("new", false);
    assert_eq!(seen(&state), (vec![1], vec!["secret token in version 1 instead of 2".to_owned()]));

    let state = rotate_and_roll_back("newest", true);
    assert_eq!(seen(&state), (vec![3], Vec::new()));
    let live = live_content(&state).into_iter().map(|content| content.as_str());
    assert_eq!(Vec::from_iter(live), ["archive", "newest", "own", "password"]);
    let shop = state.revisions.values().filter(|record| record.spec.name.as_str() == "shop");
    assert_eq!(BTreeSet::from_iter(shop.map(|record| &record.hashes)).len(), 1);
}

fn store_image(harness: &mut Harness, digest: &str) {
    let image = StoredImage {
        digest: digest.to_owned(),
        local: true,
        references: ["docker.io/library/app:latest".to_owned()].into(),
        content: "archive".into(),
        size: 7,
        arch: "amd64".to_owned(),
        pushed: true,
        stored_at: WallMs(0),
        deployment: None,
    };
    change(harness, ResourceChange::StoreImage(image)).expect("the command is accepted");
}

#[test]
fn a_name_moves_to_the_newer_image_and_a_revision_keeps_the_older() {
    let mut harness = with_one_of_each();
    let running = harness
        .state
        .current(&"shop".into())
        .unwrap()
        .images
        .values()
        .next()
        .unwrap()
        .digest
        .clone();
    store_image(&mut harness, &running);
    store_image(&mut harness, "sha256:last");
    assert_eq!(harness.state.image_by_reference("app").unwrap().digest, "sha256:last");
    assert_eq!(harness.state.unused_images(WallMs(u64::MAX), false), ["sha256:first"]);
    assert_eq!(
        harness.state.unused_images(WallMs(u64::MAX), true),
        ["sha256:first", "sha256:last"]
    );
    let both = ResourceChange::RemoveImages(vec!["sha256:first".to_owned(), running]);
    assert_eq!(
        (change(&mut harness, both), harness.state.images.len()),
        (Err(ErrorCode::InUse), 3)
    );
}
