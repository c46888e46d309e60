//! Writable directories that have committed files.

use super::{apply, following, push, request};
use jaco_endpoints::Apply;
use jaco_endpoints::view::{FollowState, FollowView, PathKind, ProjectFiles};
use std::sync::Arc;

fn with_config(kind: PathKind) -> Apply {
    let mut files = apply("image: 'app:1', volumes: ['data:/data', './config:/config']");
    let paths = [("config".to_owned(), kind)].into();
    files.body.documents.project =
        Some(ProjectFiles { directory: "/work/shop".into(), paths, ..Default::default() });
    files
}

#[actix_web::test]
async fn the_advice_for_a_writable_directory_is_one_that_a_follow_can_take() {
    let server = following(request()).await;
    let reason = push(&server, with_config(PathKind::NonEmptyDir)).await.reason.unwrap();
    assert!(reason.message.ends_with("if it is for data, mount a named volume"), "{reason}");
}

fn assert_names_config(view: FollowView) {
    assert!(view.state == FollowState::Current && !view.stuck, "{view:?}");
    assert!(view.reason.unwrap().message.starts_with("commits to ./config are not deployed"));
}

#[actix_web::test]
async fn a_follow_names_the_committed_files_that_a_volume_stands_in_for() {
    let server = following(request()).await;
    server.call(with_config(PathKind::EmptyDir)).await.unwrap();
    assert_names_config(push(&server, with_config(PathKind::NonEmptyDir)).await);
    assert_eq!(push(&server, with_config(PathKind::EmptyDir)).await.reason, None);
    assert_names_config(push(&server, with_config(PathKind::NonEmptyDir)).await);
}

#[actix_web::test]
async fn those_files_are_named_for_a_commit_that_was_applied_without_their_record() {
    let server = following(request()).await;
    server.call(with_config(PathKind::EmptyDir)).await.unwrap();
    push(&server, with_config(PathKind::NonEmptyDir)).await;
    server.daemon.change(|state| {
        Arc::make_mut(state.follows.get_mut("shop").unwrap()).unfollowed.clear();
    });
    assert_names_config(push(&server, with_config(PathKind::NonEmptyDir)).await);
}
