//! Forward authentication with a scripted auth service.

use crate::support::{Proxy, echo, read_head, scripted, table};
use crate::tls::{client, get, grpc_call, grpc_passes, grpc_service, text};
use hyper::ext::Protocol;
use hyper::{Method, Request};
use jaco_ingress_core::{Route, Service, Table, VirtualHost};
use jaco_model::Millis;
use jaco_model::spec::{ForwardAuth, RouteSpec, RouteTarget, TlsMode, UpstreamProtocol};
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

const SESSION: &str = "Cookie: session=ann\r\n";
const FORGED: &str = "REMOTE-USER: eve\r\nRemote_User: eve\r\nremote.user: eve\r\n\
    X-Id-Groups: eve\r\nx_id_mail: eve\r\n";
/// Chunked, so the connection is reusable only after the body has been read.
const ALLOW: &str = "HTTP/1.1 200 OK\r\nRemote-User: ann\r\nX-Id-Groups: a\r\nX-Id-Groups: b\r\n\
    X-Other: 1\r\nSet-Cookie: renewed=1\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n";
const LOGIN: &str = "HTTP/1.1 302 Found\r\nLocation: https://login.test/\r\nSet-Cookie: a=1\r\n\
    Set-Cookie: b=2\r\nContent-Length: 5\r\n\r\nlogin";
const DENY: &str = "HTTP/1.1 403 Forbidden\r\nContent-Length: 2\r\n\r\nno";

/// An auth service with a rule of its own: `/app/public` is open, and `/app/root` is closed.
struct Auth {
    port: u16,
    /// The requests of each connection.
    seen: Arc<Mutex<Vec<Vec<String>>>>,
}

impl Auth {
    async fn start() -> Auth {
        let seen = Arc::<Mutex<Vec<Vec<String>>>>::default();
        let log = seen.clone();
        let address = scripted("127.0.0.1:0", move |stream| Auth::serve(stream, log.clone())).await;
        Auth { port: address.port(), seen }
    }

    async fn serve(mut stream: TcpStream, log: Arc<Mutex<Vec<Vec<String>>>>) {
        log.lock().unwrap().push(Vec::new());
        loop {
            let head = read_head(&mut stream).await;
            let reply = match head.as_str() {
                "" => return,
                head if head.contains("x-forwarded-uri: /app/root") => DENY,
                head if head.contains("session=ann") || head.contains("uri: /app/public") => ALLOW,
                _ => LOGIN,
            };
            log.lock().unwrap().last_mut().unwrap().push(head);
            stream.write_all(reply.as_bytes()).await.unwrap();
        }
    }

    fn last(&self) -> String {
        self.seen.lock().unwrap().concat().pop().unwrap()
    }
}

pub(crate) fn settings(port: u16) -> ForwardAuth {
    ForwardAuth {
        deployment: Some("sso".into()),
        service: "auth".into(),
        port,
        path: "/verify?a=b".to_owned(),
        copy_headers: ["remote-user", "x-id-*", "authorization"].map(str::to_owned).into(),
        send_headers: Vec::new(),
        timeout: Millis::secs(15),
    }
}

/// Routes all paths to `shop/web` at `port`, and guards `/app` with `auth`.
pub(crate) fn guarded(port: u16, auth: ForwardAuth) -> Table {
    let vouched: Vec<String> = auth.vouched_headers().cloned().collect();
    let mut table = table(&[Ipv4Addr::LOCALHOST], port, |spec| {
        spec.tls = TlsMode::Off;
        spec.options.vouched_headers = vouched.clone();
    });
    let web = Service::clone(table.services.values().next().unwrap());
    let service = Service { deployment: "sso".into(), name: "auth".into(), ..web };
    table.services.insert(("sso".into(), "auth".into()), Arc::new(service));
    let mut spec = route("/app", "web", port);
    spec.options.forward_auth = Some(Box::new(auth));
    spec.options.vouched_headers = vouched;
    add(&mut table, compiled("shop", &spec).with_auth_route());
    table
}

pub(crate) fn route(path: &str, service: &str, port: u16) -> RouteSpec {
    let service = service.into();
    let protocol = UpstreamProtocol::Http;
    let target = Some(RouteTarget { service, port, protocol, verify: false });
    RouteSpec { target, ..jaco_fixtures::route("a.test", path, TlsMode::Off) }
}

pub(crate) fn compiled(deployment: &str, spec: &RouteSpec) -> Route {
    Route::new(deployment.into(), spec, Arc::new(spec.options.clone()))
}

pub(crate) fn add(table: &mut Table, route: Route) {
    let mut site = VirtualHost::clone(table.virtual_hosts.get("a.test").unwrap());
    site.routes.extend([Arc::new(route)]);
    table.virtual_hosts.extend([Arc::new(site)]);
}

async fn start(port: u16) -> (Proxy, Auth) {
    let auth = Auth::start().await;
    let proxy = Proxy::serving(guarded(port, settings(auth.port)));
    (proxy, auth)
}

async fn start_with_echo() -> (Proxy, Auth) {
    start(echo("127.0.0.1:0").await.port()).await
}

/// Starts a service that responds with the raw request, up to its `sections`th empty line.
async fn mirror(status: &'static str, sections: usize) -> u16 {
    let script = move |mut stream: TcpStream| async move {
        let mut reply = format!("HTTP/1.1 {status}\r\n\r\n");
        for _ in 0..sections {
            reply += &read_head(&mut stream).await;
        }
        stream.write_all(reply.as_bytes()).await.unwrap();
    };
    scripted("127.0.0.1:0", script).await.port()
}

#[track_caller]
pub(crate) fn check(text: &str, present: &[&str], absent: &[&str]) {
    for part in present {
        assert!(text.contains(part), "{part:?} is not in\n{text}");
    }
    for part in absent {
        assert!(!text.contains(part), "{part:?} is in\n{text}");
    }
}

#[tokio::test]
async fn an_approval_sets_headers_and_cookies_and_keeps_its_connection() {
    let (proxy, auth) = start_with_echo().await;
    let more = format!(
        "{SESSION}{FORGED}Authorization: Bearer t\r\nX-Forwarded-Uri: /eve\r\nX-Original-URL: eve\r\n\
         X_Forwarded_Method: eve\r\nX-Forwarded-For: eve\r\nConnection: remote-user, x-id-groups\r\n\
         Content-Length: 3\r\n"
    );
    for _ in 0..3 {
        let head = format!("POST /app/x?y HTTP/1.1\r\nHost: a.test\r\n{more}Connection: close\r\n");
        let response = proxy.raw(&format!("{head}\r\nabc")).await;
        let vouched = ["remote-user: ann\n", "x-id-groups: a\n", "x-id-groups: b\n"];
        check(&response, &vouched, &["user: eve", "groups: eve", "mail", "x-other", "Bearer"]);
        check(&response, &["set-cookie: renewed=1\r", "POST /app/x?y\n", "body 3\n"], &[]);
    }
    let described = [
        "GET /verify?a=b HTTP/1.1\r",
        "\nhost: a.test\r",
        "x-forwarded-method: POST\r",
        "x-forwarded-proto: http\r",
        "x-forwarded-host: a.test\r",
        "x-forwarded-uri: /app/x?y\r",
        "x-forwarded-for: 127.0.0.1\r",
        "authorization: Bearer t\r",
    ];
    check(&auth.last(), &described, &["eve", "content-length", "connection"]);
    assert_eq!(auth.seen.lock().unwrap().len(), 1, "one connection");
}

#[tokio::test]
async fn a_refusal_reaches_the_client_and_send_headers_limits_the_question() {
    let (proxy, auth) = start_with_echo().await;
    let response = proxy.send_request("GET", "/app", FORGED).await;
    let login = ["HTTP/1.1 302", "location: https://login.test/", "a=1", "b=2", "\r\n\r\nlogin"];
    check(&response, &login, &["GET /app"]);
    check(&proxy.send_request("HEAD", "/app", "").await, &["HTTP/1.1 302"], &["\r\n\r\nlogin"]);
    check(&proxy.send_request("GET", "/app/root", SESSION).await, &["HTTP/1.1 403", "\nno"], &[]);

    proxy
        .serve(guarded(1, ForwardAuth { send_headers: vec!["x-a".into()], ..settings(auth.port) }));
    let response = proxy.send_request("GET", "/app", &format!("{SESSION}X-A: 1\r\n")).await;
    check(&response, &["HTTP/1.1 302"], &[]);
    check(&auth.last(), &["x-a: 1", "x-forwarded-uri: /app\r"], &["cookie"]);
}

#[tokio::test]
async fn behind_a_trusted_proxy_the_client_does_not_choose_its_address() {
    let trusted = ["127.0.0.1/32", "10.0.0.0/8"].map(|network| network.parse().unwrap());
    let proxy = Proxy::start(|config| config.trusted_proxies = trusted.into());
    let auth = Auth::start().await;
    proxy.serve(guarded(1, settings(auth.port)));
    for (received, chain) in [
        ("192.168.1.5, 203.0.113.9", "203.0.113.9, 127.0.0.1"),
        ("10.1.1.1, 203.0.113.9:4711, 10.0.0.2", "203.0.113.9, 10.0.0.2, 127.0.0.1"),
        ("192.168.1.5\r\nX-Forwarded-For: é, 203.0.113.9", "203.0.113.9, 127.0.0.1"),
        ("192.168.1.5, 203.0.113.9\r\nConnection: x-forwarded-for", "203.0.113.9, 127.0.0.1"),
    ] {
        proxy.send_request("GET", "/app", &format!("X-Forwarded-For: {received}\r\n")).await;
        let chain = format!("x-forwarded-for: {chain}\r");
        check(&auth.last(), &[&chain, "x-real-ip: 203.0.113.9\r"], &["192.168.1.5"]);
    }
}

#[tokio::test]
async fn the_address_headers_of_other_proxies_are_sent_only_if_they_are_named() {
    let (proxy, auth) = start_with_echo().await;
    let claims = "CF-Connecting-IP: 10.0.0.1\r\nTrue_Client_IP: 10.0.0.2\r\nX.Real.IP: 10.0.0.3\r\n\
        X-Envoy-External-Address: 10.0.0.4\r\n";
    proxy.send_request("GET", "/app", claims).await;
    check(&auth.last(), &[], &["10.0.0."]);

    let send_headers = vec!["cf-connecting-ip".into(), "x-*".into()];
    proxy.serve(guarded(1, ForwardAuth { send_headers, ..settings(auth.port) }));
    proxy.send_request("GET", "/app", claims).await;
    check(&auth.last(), &["cf-connecting-ip: 10.0.0.1"], &["10.0.0.2", "10.0.0.3", "10.0.0.4"]);
}

#[tokio::test]
async fn the_auth_service_gets_the_port_of_the_host_and_the_application_does_not() {
    let (proxy, auth) = start_with_echo().await;
    for (host, wanted) in [("A.test.:8443", "a.test:8443"), ("a.test:080", "a.test")] {
        let request =
            format!("GET /app HTTP/1.1\r\nHost: {host}\r\n{SESSION}Connection: close\r\n\r\n");
        check(&proxy.raw(&request).await, &["x-forwarded-host: a.test\n"], &[]);
        let lines = [format!("\nhost: {wanted}\r"), format!("x-forwarded-host: {wanted}\r")];
        check(&auth.last(), &[&lines[0], &lines[1]], &[]);
    }
}

#[tokio::test]
async fn proxy_authentication_is_left_to_the_auth_service() {
    let (proxy, auth) = start_with_echo().await;
    let password = "proxy-authorization: Basic YTpi";
    let response = proxy.send_request("GET", "/app", &format!("{SESSION}{password}\r\n")).await;
    check(&response, &["GET /app"], &["YTpi"]);
    check(&auth.last(), &[password], &[]);

    let challenge = mirror("407 Log in\r\nProxy-Authenticate: Basic", 1).await;
    proxy.serve(guarded(1, settings(challenge)));
    let response = proxy.send_request("GET", "/app", "").await;
    check(&response, &["HTTP/1.1 407", "proxy-authenticate: Basic\r"], &[]);
}

#[tokio::test]
async fn an_open_route_to_the_service_drops_vouched_headers_but_not_credentials() {
    let (proxy, auth) = start_with_echo().await;
    let more = format!("{FORGED}Authorization: Bearer t\r\n");
    check(&proxy.send_request("GET", "/open", &more).await, &["GET /open", "Bearer t"], &["eve"]);
    assert!(auth.seen.lock().unwrap().is_empty());
}

#[tokio::test]
async fn trailers_cannot_carry_a_vouched_header() {
    let (proxy, _auth) = start(mirror("200 OK", 2).await).await;
    for path in ["/app", "/open"] {
        let request = format!(
            "POST {path} HTTP/1.1\r\nHost: a.test\r\n{SESSION}Transfer-Encoding: chunked\r\n\
             Connection: close\r\n\r\n3\r\nabc\r\n0\r\nRemote-User: eve\r\n\r\n"
        );
        check(&proxy.raw(&request).await, &["abc\r\n0\r\n\r\n"], &["eve"]);
    }
}

#[tokio::test]
async fn the_guard_and_the_rules_of_the_auth_service_hold_for_every_spelling() {
    let (proxy, _auth) = start_with_echo().await;
    for path in ["//app/x", "/APP/x", "/%61pp/x", "/app%2fx", "/app;a/x", "/./app/x", "/app\\x"] {
        check(&proxy.send_request("GET", path, "").await, &["HTTP/1.1 302"], &[]);
        check(&proxy.send_request("GET", path, SESSION).await, &["remote-user: ann\n"], &[]);
    }
    for path in ["/app//root", "/app/%72oot", "/app%2Froot", "/app;a/root", "/app/./root"] {
        check(&proxy.send_request("GET", path, SESSION).await, &["HTTP/1.1 403"], &[]);
    }
    check(&proxy.send_request("GET", "/app/public/x", "").await, &["HTTP/1.1 200"], &[]);
    for path in ["/app/public/../x", "/app/public/..%2fx", "/app/x/%2e%2e/public", "/app/../x"] {
        check(&proxy.send_request("GET", path, "").await, &["HTTP/1.1 400"], &[]);
    }
}

#[tokio::test]
async fn another_service_gets_no_identity_through_a_spelling() {
    let (proxy, auth) = start(1).await;
    let port = echo("127.0.0.1:0").await.port();
    let mut table = guarded(1, settings(auth.port));
    add(&mut table, compiled("sso", &route("", "auth", port)));
    proxy.serve(table);
    check(&proxy.send_request("GET", "/APP", SESSION).await, &["GET /APP"], &["remote-user"]);
}

#[tokio::test]
async fn the_route_is_closed_while_the_auth_service_is_away_broken_or_silent() {
    let (proxy, auth) = start(1).await;
    let port = echo("127.0.0.1:0").await.port();
    let silent = scripted("127.0.0.1:0", |stream| async move {
        std::future::pending::<()>().await;
        drop(stream);
    });
    let silent = ForwardAuth { timeout: Millis(100), ..settings(silent.await.port()) };
    let broken = scripted("127.0.0.1:0", |stream| async move { drop(stream) }).await;
    let mut withdrawn = guarded(port, settings(auth.port));
    let route = Route::clone(withdrawn.route("a.test", "/app").unwrap());
    add(&mut withdrawn, Route { auth_route: None, ..route });
    for (table, status) in [
        (guarded(port, ForwardAuth { service: "gone".into(), ..settings(auth.port) }), "1.1 503"),
        (withdrawn, "1.1 503"),
        (guarded(port, settings(broken.port())), "1.1 502"),
        (guarded(port, settings(mirror("101 Switching Protocols", 1).await)), "1.1 502"),
        (guarded(port, settings(mirror("500 Broken", 1).await)), "1.1 500"),
        (guarded(port, silent), "1.1 504"),
    ] {
        proxy.serve(table);
        check(&proxy.send_request("GET", "/app", SESSION).await, &[status], &["GET /app"]);
    }
}

#[tokio::test]
async fn http2_and_grpc_are_guarded() {
    let (proxy, auth) = start_with_echo().await;
    let mut client = client(TcpStream::connect(proxy.http).await.unwrap()).await;
    let mut request = get("http://a.test/app");
    assert_eq!(client.send_request(request.clone()).await.unwrap().status(), 302);
    for (name, value) in [("cookie", "a=1"), ("cookie", "session=ann"), ("remote_user", "eve")] {
        request.headers_mut().append(name, value.parse().unwrap());
    }
    let response = client.send_request(request).await.unwrap();
    check(&text(response).await, &["remote-user: ann\n"], &["eve"]);
    check(&auth.last(), &["cookie: a=1; session=ann\r", "\nhost: a.test\r"], &[]);

    proxy.serve(guarded(grpc_service().await, settings(auth.port)));
    for (url, code) in [("http://a.test/app/Call", "16"), ("http://a.test/app/root", "7")] {
        let response = client.send_request(grpc_call(url)).await.unwrap();
        assert_eq!(response.headers()["grpc-status"], code, "{url}");
    }
    grpc_passes(&mut client, "http://a.test/app/public").await;
}

#[tokio::test]
async fn websocket_handshakes_are_guarded() {
    let switch = "101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: websocket";
    let (proxy, auth) = start(mirror(switch, 1).await).await;
    let upgrade = format!("Connection: upgrade\r\nUpgrade: websocket\r\n{FORGED}");
    check(&proxy.send_request("GET", "/app", &upgrade).await, &["HTTP/1.1 302"], &[]);
    let mut stream = TcpStream::connect(proxy.http).await.unwrap();
    let request = format!("GET /app HTTP/1.1\r\nHost: a.test\r\n{upgrade}{SESSION}\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    check(&read_head(&mut stream).await, &["HTTP/1.1 101"], &[]);
    check(&read_head(&mut stream).await, &["remote-user: ann\r"], &["eve"]);
    check(&auth.last(), &[], &["upgrade"]);

    let mut client = client(TcpStream::connect(proxy.http).await.unwrap()).await;
    // A first response guarantees that the SETTINGS that enable extended CONNECT have arrived.
    client.send_request(get("http://a.test/app")).await.unwrap();
    for (cookie, status) in [("session=none", 302), ("session=ann", 200)] {
        let request = Request::builder().method(Method::CONNECT).uri("http://a.test/app");
        let request =
            request.header("cookie", cookie).extension(Protocol::from_static("websocket"));
        let response = client.send_request(request.body(Default::default()).unwrap()).await;
        assert_eq!(response.unwrap().status(), status);
        check(&auth.last(), &["x-forwarded-method: GET\r"], &[]);
    }
}
