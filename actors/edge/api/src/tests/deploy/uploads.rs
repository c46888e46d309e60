//! Uploads of project files, and their comparison with the deployed ones.

use crate::testing::TestDaemon;
use crate::tests::Server;
use jaco_endpoints::view::{
    ApplyRequest, ContentRequest, DocumentsRequest, PathKind, ProjectFiles,
};
use jaco_endpoints::{AddChunks, AddContent, Apply, Chunks, CompareFiles, FindMissingChunks};
use jaco_model::{ContentId, ErrorCode};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

/// Uploads `./conf` of a checkout on another machine.
async fn checkout(server: &Server, text: &str, mode: u32) -> ProjectFiles {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("conf");
    fs::write(&file, text).and(fs::set_permissions(&file, Permissions::from_mode(mode))).unwrap();
    let archive = jaco_archive::pack(directory.path(), "conf".as_ref(), Default::default());
    let body = Chunks(jaco_archive::chunks(archive.unwrap()).map(Result::unwrap).collect());
    let chunks = server.call(AddChunks { body }).await.unwrap();
    let content = server.call(AddContent { body: ContentRequest { chunks } }).await.unwrap().id;
    ProjectFiles {
        directory: "/src".to_owned(),
        paths: [("conf".to_owned(), PathKind::File(1))].into(),
        content: [("./conf".to_owned(), content)].into(),
        ..ProjectFiles::default()
    }
}

#[actix_web::test]
async fn a_client_finds_its_chunks_by_their_digests() {
    let server = Server::of(TestDaemon::member_of(&["a"]));
    let find = |chunks: &[ContentId]| FindMissingChunks {
        body: ContentRequest { chunks: chunks.to_vec() },
    };
    let ids = [b"a", b"b"].map(|bytes| jaco_archive::chunk_id(bytes));
    assert_eq!(server.call(find(&ids)).await.unwrap(), ids);
    assert_eq!(server.call(AddChunks { body: Chunks(vec![b"a".into()]) }).await.unwrap(), ids[..1]);
    assert_eq!(server.call(find(&ids)).await.unwrap(), ids[1..]);
    assert_eq!(server.refusal(AddContent { body: find(&ids).body }).await, ErrorCode::NotFound);
    let too_many = vec![ids[0].clone(); Chunks::MAX + 1];
    assert_eq!(server.refusal(find(&too_many)).await, ErrorCode::ParseFailed);
}

#[actix_web::test]
async fn another_users_checkout_is_no_change_unless_it_is_on_the_node() {
    let server = Server::of(TestDaemon::member_of(&["a"]));
    for (text, mode, is_on_node, is_kept) in [
        ("one", 0o644, false, false),
        ("one", 0o664, false, true),
        ("one", 0o664, true, false),
        ("one", 0o644, false, true),
        ("one", 0o600, false, false),
        ("two", 0o600, false, false),
    ] {
        let mut project = checkout(&server, text, mode).await;
        project.host_id = if is_on_node { jaco_kit::host_id() } else { String::new() };
        let compare = CompareFiles { name: "shop".into(), body: project.clone() };
        let kept = server.call(compare).await.unwrap();
        let compose = "services: {web: {image: web, volumes: ['./conf:/conf:ro']}}".to_owned();
        let (name, project) = ("shop".to_owned(), Some(project));
        let documents = DocumentsRequest { name, compose, project, ..Default::default() };
        let body = ApplyRequest { documents, ..Default::default() };
        let applied = server.call(Apply { body }).await.unwrap();
        assert_eq!((kept == ["./conf"], !applied.changed), (is_kept, is_kept), "{text} {mode:o}");
    }
}
