//! Images that lack a layer, against a mock engine that replies like the containerd image store.

use crate::mock;
use futures_util::{StreamExt, stream};

fn reply(request: &str) -> &'static str {
    match request {
        "GET /v1.51/images/app:2/json" => {
            r#"{"Id":"sha256:aa","RepoDigests":["app@sha256:aa"],"Config":null,"RootFS":{}}"#
        }
        "POST /v1.51/images/load" => concat!(
            r#"{"stream":"Loaded image ID: sha256:aa\n"}"#,
            "\r\n",
            r#"{"stream":"Error unpacking image sha256:aa: content digest sha256:bb: not found\n"}"#,
            "\r\n",
        ),
        _ => "[]",
    }
}

#[tokio::test]
async fn an_image_without_details_is_found() {
    let (engine, _, _directory) = mock::engine(|request| Some(reply(request))).await;
    let image = engine.local_image("app:2").await.unwrap().unwrap();
    assert_eq!(
        (image.id.as_str(), image.repo_digests),
        ("sha256:aa", vec!["app@sha256:aa".into()])
    );
}

#[tokio::test]
async fn an_image_that_cannot_be_unpacked_fails_its_load_and_is_removed() {
    let (engine, requests, _directory) = mock::engine(|request| Some(reply(request))).await;
    let fault = engine.load_images(stream::empty().boxed()).await.unwrap_err();
    assert_eq!(fault.message, "cannot unpack sha256:aa: content digest sha256:bb: not found");
    assert_eq!(requests.lock().unwrap().last().unwrap(), "DELETE /v1.51/images/sha256:aa");
}
