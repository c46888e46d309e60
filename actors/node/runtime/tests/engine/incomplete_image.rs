//! Images that lack a layer, against a mock engine that replies like the containerd image store.

use futures_util::{StreamExt, stream};
use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use jaco_runtime::Engine;
use std::sync::{Arc, Mutex};
use tokio::net::UnixListener;

type Requests = Arc<Mutex<Vec<String>>>;

fn reply(request: &str) -> &'static str {
    match request {
        "GET /version" => r#"{"Version":"28.5.2","ApiVersion":"1.51","MinAPIVersion":"1.24"}"#,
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

/// Starts the mock, which records each request's method and path.
async fn engine() -> (Engine, Requests, tempfile::TempDir) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("docker.sock");
    let listener = UnixListener::bind(&path).unwrap();
    let requests = Requests::default();
    let recorded = requests.clone();
    let service = service_fn(move |request: Request<Incoming>| {
        let line = format!("{} {}", request.method(), request.uri().path());
        recorded.lock().unwrap().push(line.clone());
        async move {
            request.collect().await.map(|_| Response::new(Full::new(Bytes::from(reply(&line)))))
        }
    });
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            tokio::spawn(
                http1::Builder::new().serve_connection(TokioIo::new(socket), service.clone()),
            );
        }
    });
    (Engine::connect(&format!("unix://{}", path.display())).await.unwrap(), requests, directory)
}

#[tokio::test]
async fn an_image_without_details_is_found() {
    let (engine, _, _directory) = engine().await;
    let image = engine.local_image("app:2").await.unwrap().unwrap();
    assert_eq!(
        (image.id.as_str(), image.repo_digests),
        ("sha256:aa", vec!["app@sha256:aa".into()])
    );
}

#[tokio::test]
async fn an_image_that_cannot_be_unpacked_fails_its_load_and_is_removed() {
    let (engine, requests, _directory) = engine().await;
    let fault = engine.load_images(stream::empty().boxed()).await.unwrap_err();
    assert_eq!(fault.message, "cannot unpack sha256:aa: content digest sha256:bb: not found");
    assert_eq!(requests.lock().unwrap().last().unwrap(), "DELETE /v1.51/images/sha256:aa");
}
