//! Tests of the proxy, between a scripted browser and a scripted API.

use super::*;
use crate::connect::access::Target;
use crate::connect::client::tests::version_body;
use std::path::PathBuf;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UnixListener, UnixStream};

const STREAM: &str = "HTTP/1.1 200 OK\r\ncontent-type: application/x-ndjson\r\n\
                      transfer-encoding: chunked\r\n\r\n6\r\nfirst\n\r\n";

/// A running proxy, as a browser and the API see it.
struct Scene<'a> {
    proxy: &'a Proxy<'a>,
    port: u16,
    socket: PathBuf,
    api: UnixListener,
}

fn with_client(test: impl AsyncFnOnce(&Client, PathBuf)) {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("api");
    let globals = Globals::plain().with_min_timeout(Duration::from_secs(60));
    let target = Target::of(vec![Server::Socket(socket.clone())]);
    let client = Client::new(&globals.with_target(target)).unwrap();
    let limited =
        async { tokio::time::timeout(Duration::from_secs(60), test(&client, socket)).await };
    client.block_on(limited).expect("nothing waits forever");
}

fn with_proxy(test: impl AsyncFnOnce(Scene<'_>)) {
    with_client(async |client, socket| {
        let (listener, port) = listen(0).await.unwrap();
        let proxy = Proxy::new(client, port, "--context prod".to_owned()).unwrap();
        let api = UnixListener::bind(&socket).unwrap();
        tokio::select! {
            never = proxy.serve(&listener) => match never {},
            () = test(Scene { proxy: &proxy, port, socket, api }) => {}
        }
    });
}

impl Scene<'_> {
    /// Sends a request with the proxy's `Host`, unless `headers` has one.
    async fn open(&self, line: &str, headers: &str, body: &str) -> TcpStream {
        let mut browser = TcpStream::connect(("127.0.0.1", self.port)).await.unwrap();
        let rest = format!("Host: 127.0.0.1:{}\r\nContent-Length: {}", self.port, body.len());
        let request = format!("{line} HTTP/1.1\r\n{headers}{rest}\r\n\r\n{body}");
        browser.write_all(request.as_bytes()).await.unwrap();
        browser
    }

    async fn ask(&self, line: &str, headers: &str) -> String {
        rest(&mut self.open(line, headers, "").await).await
    }

    fn new_key(&self) -> String {
        let address = self.proxy.new_address().unwrap();
        format!("GET {}", address.strip_prefix(&format!("http://127.0.0.1:{}", self.port)).unwrap())
    }

    /// Returns the header lines with the cookie and with the proof.
    async fn log_in(&self) -> [String; 2] {
        let response = self.ask(&self.new_key(), "Sec-Fetch-Site: cross-site\r\n").await;
        let cookie = header(&response, "set-cookie").unwrap().split(';').next().unwrap();
        let proof = header(&response, "location").unwrap().strip_prefix("/?proof=").unwrap();
        [format!("Cookie: other=1; {cookie}\r\n"), format!("X-Jaco-Dashboard: {proof}\r\n")]
    }
}

/// Accepts a call that ends with `end`, and sends `response`. Returns the connection and the call.
async fn respond(api: &UnixListener, end: &str, response: &str) -> (UnixStream, String) {
    let mut connection = accept_as(api, jaco_release::VERSION).await;
    let call = until(&mut connection, end).await;
    connection.write_all(response.as_bytes()).await.unwrap();
    (connection, call)
}

/// Accepts a connection, and answers the question for the version.
async fn accept_as(api: &UnixListener, version: &str) -> UnixStream {
    let (mut connection, _) = api.accept().await.unwrap();
    until(&mut connection, "\r\n\r\n").await;
    let body = version_body(version);
    let response = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    connection.write_all(response.as_bytes()).await.unwrap();
    connection
}

fn json(status: u16, body: &str) -> String {
    let length = body.len();
    format!("HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}")
}

async fn until(stream: &mut (impl AsyncRead + Unpin), end: &str) -> String {
    let mut text = String::new();
    while !text.ends_with(end) {
        text.push(stream.read_u8().await.unwrap().into());
    }
    text
}

async fn rest(stream: &mut (impl AsyncRead + Unpin)) -> String {
    let mut text = String::new();
    stream.read_to_string(&mut text).await.unwrap();
    text
}

fn status(response: &str) -> &str {
    &response[9..12]
}

fn header<'a>(response: &'a str, name: &str) -> Option<&'a str> {
    response.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
}

#[test]
fn a_key_works_once_and_is_not_spent_by_preloading() {
    with_proxy(async |scene| {
        let (key, later) = (scene.new_key(), scene.new_key());
        assert_eq!(status(&scene.ask(&key, "Sec-Purpose: prefetch\r\n").await), "503");
        assert_eq!(status(&scene.ask(&key, "Host: example.com\r\n").await), "403");
        for key in [&key, &later] {
            let response = scene.ask(key, "").await;
            let cookie = header(&response, "set-cookie").unwrap();
            assert!(cookie.starts_with(&format!("jaco-ui-{}=", scene.port)), "{cookie}");
            assert!(cookie.ends_with("; HttpOnly; SameSite=Strict"), "{cookie}");
        }
        for key in [&key, "GET /?key=", "GET /?key=0"] {
            let response = scene.ask(key, "").await;
            assert_eq!(header(&response, "location"), Some("/"));
            assert_eq!(header(&response, "set-cookie"), None);
        }
    });
}

#[test]
fn files_need_no_key_and_are_validated() {
    with_proxy(async |scene| {
        let page = scene.ask("GET /?proof=1", "").await;
        assert!(page.as_bytes().ends_with(jaco_dashboard::file("/").unwrap().bytes));
        assert!(
            header(&page, "content-security-policy").unwrap().starts_with("default-src 'self'")
        );
        let tag = format!("If-None-Match: {}\r\n", header(&page, "etag").unwrap());
        assert_eq!(status(&scene.ask("GET /", &tag).await), "304");
        assert_eq!(status(&scene.ask("GET /metrics", "").await), "404");
        assert_eq!(status(&scene.ask("GET / x", "").await), "400");
    });
}

#[test]
fn only_the_logged_in_page_learns_the_flags() {
    with_proxy(async |scene| {
        let login = scene.ask("GET /login", "X-Jaco-Dashboard: 1\r\n").await;
        assert!(login.contains(r#""login":"key""#) && !login.contains("prod"), "{login}");
        let login = scene.ask("GET /login", &scene.log_in().await.concat()).await;
        assert!(login.contains(r#""flags":"--context prod""#), "{login}");
    });
}

#[test]
fn only_reads_of_the_logged_in_page_reach_the_api() {
    with_proxy(async |scene| {
        let [cookie, proof] = scene.log_in().await;
        let page = format!("{cookie}{proof}");
        for (line, headers, expected) in [
            ("GET /v1/nodes", proof.clone(), "401"),
            ("GET /v1/nodes", format!("{cookie}X-Jaco-Dashboard: 1\r\n"), "401"),
            ("GET /v1/nodes", cookie.clone(), "403"),
            ("GET /v1/nodes", format!("{page}Host: example.com:{}\r\n", scene.port), "403"),
            ("GET /v1/nodes", format!("{page}Origin: http://127.0.0.1:1\r\n"), "403"),
            ("GET /v1/nodes", format!("{page}Sec-Fetch-Site: same-site\r\n"), "403"),
            ("GET /v1/nodes", format!("{page}Transfer-Encoding: chunked\r\n"), "400"),
            ("OPTIONS /v1/nodes", page.clone(), "403"),
            ("POST /v1/restart", page.clone(), "403"),
            ("DELETE /v1/deployments/shop", page.clone(), "403"),
            ("GET /v1/deployments/shop?reveal=true", page.clone(), "403"),
            ("GET /v1/replicas/../tokens", page.clone(), "403"),
        ] {
            let response = scene.ask(line, &headers).await;
            assert_eq!(status(&response), expected, "{line} {headers}");
            assert_eq!(response.contains(r#""login":"key""#), expected == "401");
        }

        let mut browser = scene.open("POST /v1/logs/stream?a=%20", &page, "{body}").await;
        let (_, call) = respond(&scene.api, "{body}", &json(200, "[]")).await;
        assert!(call.starts_with("POST /v1/logs/stream?a=%20 HTTP/1.1\r\n"), "{call}");
        assert!(!call.contains("Cookie") && !call.contains("X-Jaco"), "{call}");
        assert!(rest(&mut browser).await.ends_with("\r\n\r\n2\r\n[]\r\n0\r\n\r\n"));
    });
}

#[test]
fn streams_keep_no_request_waiting_and_end_with_their_browser() {
    with_proxy(async |scene| {
        let page = scene.log_in().await.concat();
        let mut streams = Vec::new();
        for _ in 0..8 {
            let mut browser = scene.open("GET /v1/overview?watch=true", &page, "").await;
            let (daemon, _) = respond(&scene.api, "\r\n\r\n", STREAM).await;
            assert!(until(&mut browser, "first\n").await.contains("application/x-ndjson"));
            streams.push((browser, daemon));
        }
        let mut browser = scene.open("GET /v1/replicas/a", &page, "").await;
        let missing = json(404, r#"{"error":{"code":"not_found","message":"no replica a"}}"#);
        respond(&scene.api, "\r\n\r\n", &missing).await;
        let response = rest(&mut browser).await;
        assert!(status(&response) == "404" && response.contains("no replica a"), "{response}");

        for (browser, mut daemon) in streams {
            drop(browser);
            assert_eq!(rest(&mut daemon).await, "");
        }
    });
}

#[test]
fn a_restart_of_the_daemon_cuts_streams_and_gives_502_meanwhile() {
    with_proxy(async |mut scene| {
        let page = scene.log_in().await.concat();
        let mut browser = scene.open("GET /v1/events?follow=true", &page, "").await;
        respond(&scene.api, "\r\n\r\n", STREAM).await;
        assert!(rest(&mut browser).await.ends_with("first\n\r\n"));

        std::fs::remove_file(&scene.socket).unwrap();
        let response = scene.ask("GET /v1/nodes", &page).await;
        assert!(status(&response) == "502" && response.contains("unreachable"), "{response}");

        scene.api = UnixListener::bind(&scene.socket).unwrap();
        let mut browser = scene.open("GET /v1/nodes", &page, "").await;
        respond(&scene.api, "\r\n\r\n", &json(200, "{}")).await;
        assert_eq!(status(&rest(&mut browser).await), "200");
    });
}

#[test]
fn a_read_that_the_last_release_lacks_names_the_remedy() {
    with_proxy(async |scene| {
        let page = scene.log_in().await.concat();
        let mut browser = scene.open("GET /v1/deployments/shop/recovery-points", &page, "").await;
        let unknown = r#"{"error":{"code":"not_found","message":"","details":{"kind":"call"}}}"#;
        respond(&scene.api, "\r\n\r\n", &json(404, unknown)).await;
        let response = rest(&mut browser).await;
        assert!(response.contains("version_skew") && response.contains("upgrade"), "{response}");
    });
}

#[test]
fn an_older_daemon_is_named_before_a_browser_opens() {
    with_client(async |client, socket| {
        let api = UnixListener::bind(socket).unwrap();
        let (checked, _) = tokio::join!(check_daemon(client), accept_as(&api, "v0.8.0"));
        assert!(checked.unwrap_err().is(ErrorCode::VersionSkew));
    });
}

#[tokio::test]
async fn a_port_in_use_is_refused() {
    let (_taken, port) = listen(0).await.unwrap();
    assert_eq!(listen(port).await.unwrap_err().code, ErrorCode::PortConflict);
}
