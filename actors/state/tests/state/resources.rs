//! Secrets and the revisions that pin them.

use crate::fixture::{self, Bench};
use jaco_model::command::{Command, KeyringChange, ResourceChange};
use jaco_model::entity::{ClusterNetwork, ObjectKey};
use jaco_model::spec::{FileMount, FileSource, ObjectKind, ObjectRef};
use jaco_model::{DeploymentName, ErrorCode};

fn key(deployment: Option<&str>) -> ObjectKey {
    ObjectKey {
        kind: ObjectKind::Secret,
        name: "token".to_owned(),
        deployment: deployment.map(Into::into),
    }
}

fn change(bench: &mut Bench, change: ResourceChange) -> Result<(), ErrorCode> {
    bench.run(Command::ChangeResource { change }).map(drop).map_err(|fault| fault.code)
}

/// `shop` mounts the cluster's secret, `blog` its own one of the same name.
pub(crate) fn with_one_of_each() -> Bench {
    let mut bench = Bench::initialised();
    bench
        .run(Command::ChangeKeyring {
            node: "n1".into(),
            change: KeyringChange::Enrol("ab".to_owned()),
        })
        .unwrap();
    change(
        &mut bench,
        ResourceChange::CreateNetwork(ClusterNetwork {
            name: "proxy".to_owned(),
            internal: true,
            labels: [].into(),
        }),
    )
    .unwrap();
    for (name, scope, content) in [("shop", None, "old"), ("blog", Some("blog"), "own")] {
        change(
            &mut bench,
            ResourceChange::CreateObject {
                key: key(scope),
                content: content.into(),
                labels: [].into(),
            },
        )
        .unwrap();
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
        bench.run(fixture::apply_command(name, vec![web, fixture::service("db", 1)])).unwrap();
    }
    bench
}

#[test]
fn a_rotation_revises_only_the_users_and_old_values_stay_for_a_rollback() {
    let mut bench = with_one_of_each();
    let summaries = |bench: &Bench| {
        ["shop", "blog"]
            .map(|it| bench.state.current(&DeploymentName::from(it)).unwrap().summary.clone())
    };
    for (roll, expected) in [(false, "create"), (true, "change web"), (true, "change web")] {
        change(
            &mut bench,
            ResourceChange::RotateObject { key: key(None), content: "new".into(), roll },
        )
        .unwrap();
        assert_eq!(summaries(&bench), [expected, "create"]);
        assert_eq!(bench.state.object(&key(None)).unwrap().version, 2);
    }
    for (force, expected) in
        [(false, Err(ErrorCode::InUse)), (true, Ok(())), (true, Err(ErrorCode::NotFound))]
    {
        assert_eq!(
            change(&mut bench, ResourceChange::RemoveObject { key: key(None), force }),
            expected
        );
    }
    assert!(bench.state.live_content().iter().map(|it| it.as_str()).eq(["new", "old", "own"]));
}
