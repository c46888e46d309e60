//! Writable directories that have committed files.

use super::{apply, following, push, request};
use jaco_endpoints::Apply;
use jaco_endpoints::view::{PathKind, ProjectFiles};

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
