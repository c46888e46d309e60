//! A mock engine, for replies that a real one gives rarely and for counting requests.

use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use jaco_runtime::Engine;
use std::sync::{Arc, Mutex};
use tokio::net::UnixListener;

const VERSION: &str = r#"{"Version":"28.5.2","ApiVersion":"1.51","MinAPIVersion":"1.24"}"#;

/// The method and the path of each request so far.
pub(crate) type Requests = Arc<Mutex<Vec<String>>>;

/// Starts the mock. `reply` gets a method and a path, and returns the body, or `None` for a 404.
pub(crate) async fn engine(
    reply: impl Fn(&str) -> Option<&'static str> + Clone + Send + 'static,
) -> (Engine, Requests, tempfile::TempDir) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("docker.sock");
    let listener = UnixListener::bind(&path).unwrap();
    let requests = Requests::default();
    let recorded = requests.clone();
    let service = service_fn(move |request: Request<Incoming>| {
        let line = format!("{} {}", request.method(), request.uri().path());
        let body = if line == "GET /version" { Some(VERSION) } else { reply(&line) };
        recorded.lock().unwrap().push(line);
        let (status, body) = body.map_or((404, r#"{"message":"not found"}"#), |body| (200, body));
        let response = Response::builder().status(status).body(Full::new(Bytes::from(body)));
        async move { request.collect().await.map(|_| response.unwrap()) }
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
