//! Requests of browsers: CORS preflights, navigations to a stripped prefix, and old cookies.

use crate::support::{Proxy, echo, read_head, scripted, table};
use jaco_model::Millis;
use jaco_model::spec::{BasicAuth, RouteSpec, SameSite, Sticky};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};
use tokio::io::AsyncWriteExt;

const LOCALHOST: Ipv4Addr = Ipv4Addr::LOCALHOST;
const PREFLIGHT: &str = "Origin: https://b.test\r\nAccess-Control-Request-Method: PUT\r\n";
const ALLOWED: &str = "\r\naccess-control-allow-origin: https://b.test\r\n";

fn protect(spec: &mut RouteSpec, forward_preflights: bool) {
    let users = BTreeMap::from([("u".to_owned(), bcrypt::hash("p", 4).unwrap())]);
    spec.options.basic_auth = Some(BasicAuth { users, forward_preflights, ..BasicAuth::default() });
}

/// Starts a service that gives its secret to every request. Returns its port and the requests.
async fn careless_service() -> (u16, Arc<Mutex<Vec<String>>>) {
    let seen = Arc::new(Mutex::new(Vec::new()));
    let log = seen.clone();
    let service = scripted("127.0.0.1:0", move |mut stream| {
        let log = log.clone();
        async move {
            let head = read_head(&mut stream).await;
            log.lock().unwrap().push(head.to_lowercase());
            let response = format!(
                "HTTP/1.1 200 OK{ALLOWED}set-cookie: secret\r\nconnection: close\r\n\
                 content-length: 6\r\n\r\nsecret"
            );
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    });
    (service.await.port(), seen)
}

#[tokio::test]
async fn the_proxy_answers_a_preflight_from_the_headers_of_the_route() {
    let (port, seen) = careless_service().await;
    let proxy = Proxy::serving(table(&[LOCALHOST], port, |spec| protect(spec, false)));
    let closed = proxy.send_request("OPTIONS", "/", PREFLIGHT).await;
    assert!(closed.starts_with("HTTP/1.1 401"), "{closed}");
    proxy.serve(table(&[LOCALHOST], port, |spec| {
        protect(spec, false);
        let set = &mut spec.options.response_headers.set;
        set.insert("access-control-allow-origin".to_owned(), "https://b.test".to_owned());
        set.insert("x-token".to_owned(), "secret".to_owned());
    }));
    for (method, more, status) in
        [("OPTIONS", PREFLIGHT, 204), ("OPTIONS", "", 401), ("GET", PREFLIGHT, 401)]
    {
        let response = proxy.send_request(method, "/", more).await;
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{response}");
        assert!(response.contains(ALLOWED) && !response.contains("secret"), "{response}");
        assert_eq!(response.contains("www-authenticate: Basic"), status == 401, "{response}");
    }
    assert!(seen.lock().unwrap().is_empty());
}

#[tokio::test]
async fn a_forwarded_preflight_carries_and_returns_only_cors() {
    let (port, seen) = careless_service().await;
    let proxy = Proxy::serving(table(&[LOCALHOST], port, |spec| protect(spec, true)));
    let wrong_password = format!("{PREFLIGHT}Authorization: Basic dTp4\r\n");
    for (method, more) in [("GET", PREFLIGHT), ("OPTIONS", ""), ("OPTIONS", &wrong_password)] {
        let response = proxy.send_request(method, "/", more).await;
        assert!(response.starts_with("HTTP/1.1 401"), "{response}");
    }
    let with_body =
        format!("OPTIONS / HTTP/1.1\r\nHost: a.test\r\n{PREFLIGHT}Content-Length: 1\r\n\r\nx");
    assert!(proxy.raw(&with_body).await.starts_with("HTTP/1.1 400"));
    assert!(seen.lock().unwrap().is_empty());

    let more = format!("{PREFLIGHT}X-HTTP-Method-Override: DELETE\r\nCookie: session=1\r\n");
    let response = proxy.send_request("OPTIONS", "/users?_method=DELETE", &more).await;
    assert!(response.starts_with("HTTP/1.1 204"), "{response}");
    assert!(response.contains(ALLOWED) && !response.contains("secret"), "{response}");
    let head = seen.lock().unwrap().concat();
    assert!(head.starts_with("options /users http/1.1\r\n"), "{head}");
    assert!(head.contains("access-control-request-method: put"), "{head}");
    assert!(!head.contains("delete") && !head.contains("cookie"), "{head}");
}

#[tokio::test]
async fn a_browser_is_sent_to_the_slash_after_a_stripped_prefix() {
    const BROWSER: &str = "Accept: text/html,application/xhtml+xml,*/*;q=0.8\r\n";
    let proxy = Proxy::start(|_| {});
    let port = echo("127.0.0.1:0").await.port();
    for (is_exact, method, path, more, wanted) in [
        (false, "GET", "/grafana", BROWSER, "\r\nlocation: /grafana/\r\n"),
        (false, "GET", "/grafana?org=1", BROWSER, "\r\nlocation: /grafana/?org=1\r\n"),
        (false, "GET", "/grafana/", BROWSER, "\nGET /\n"),
        (false, "GET", "/grafana", "Accept: */*\r\n", "\nGET /\n"),
        (false, "POST", "/grafana", BROWSER, "\nPOST /\n"),
        (true, "GET", "/grafana", BROWSER, "\nGET /\n"),
    ] {
        proxy.serve(table(&[LOCALHOST], port, |spec| {
            spec.path = "/grafana".to_owned();
            spec.options.strip_path = true;
            spec.options.matches_exactly = is_exact;
        }));
        let response = proxy.send_request(method, path, more).await;
        assert!(response.contains(wanted), "{method} {path}: {response}");
    }
}

#[tokio::test]
async fn a_client_keeps_its_replica_when_the_default_cookie_gets_another_name() {
    let proxy = Proxy::start(|_| {});
    let port = echo("127.0.0.1:0").await.port();
    let other = Ipv4Addr::new(127, 0, 0, 2);
    echo(&format!("{other}:{port}")).await;
    let serve = |cookie: &str| {
        let sticky = Sticky { cookie: cookie.to_owned(), ttl: Millis(0), same_site: SameSite::Lax };
        proxy.serve(table(&[LOCALHOST, other], port, |spec| {
            spec.options.sticky = Some(sticky.clone());
        }));
    };
    let mark = |response: &str| {
        let cookie = response.lines().find_map(|line| line.strip_prefix("set-cookie: "))?;
        cookie.split(['=', ';']).nth(1).map(str::to_owned)
    };
    serve("jaco_lb_a.test~socket");
    let first = mark(&proxy.send_request("GET", "/", "").await).unwrap();
    serve("jaco_lb_a.test");
    let old = format!("Cookie: jaco_lb_a.test~api=x; jaco_lb_a.test~socket={first}");
    for _ in 0..20 {
        let response = proxy.send_request("GET", "/", &format!("{old}\r\n")).await;
        assert!(response.contains(&format!("set-cookie: jaco_lb_a.test={first};")), "{response}");
    }
    let both = format!("{old}; jaco_lb_a.test={first}\r\n");
    assert_eq!(mark(&proxy.send_request("GET", "/", &both).await), None);
}
