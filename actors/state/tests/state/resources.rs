//! Tests of secrets and images, and of the revisions that pin them.

use crate::fixture::{self, Harness};
use jaco_model::WallMs;
use jaco_model::command::{Command, KeyringChange, ResourceChange};
use jaco_model::entity::{ClusterNetwork, Credential, CredentialKey, ObjectKey, StoredImage};
use jaco_model::spec::{FileMount, FileSource, ObjectKind, ObjectRef};
use jaco_model::{DeploymentName, ErrorCode};

fn key(deployment: Option<&str>) -> ObjectKey {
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
        ["shop", "blog"]
            .map(|it| harness.state.current(&DeploymentName::from(it)).unwrap().summary.clone())
    };
    for (roll, expected) in [(false, "create"), (true, "change web"), (true, "change web")] {
        change(
            &mut harness,
            ResourceChange::RotateObject { key: key(None), content: "new".into(), roll },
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
        harness
            .state
            .live_content()
            .iter()
            .map(|it| it.as_str())
            .eq(["archive", "new", "old", "own", "password"])
    );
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
