//! Route options: IP lists, rate limits, error pages, headers, paths and compression.

use crate::support::{Proxy, echo, read_head, scripted, table};
use argon2::password_hash::PasswordHasher;
use argon2::{Algorithm, Argon2, Params, Version};
use flate2::read::GzDecoder;
use jaco_model::Millis;
use jaco_model::spec::{
    BasicAuth, HeaderRules, HostHeader, Maintenance, RateKey, RateLimit, Redirect, RouteSpec,
};
use std::collections::BTreeMap;
use std::io::Read;
use std::net::Ipv4Addr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const LOCALHOST: Ipv4Addr = Ipv4Addr::LOCALHOST;

/// Starts a proxy with one route to an echo service.
async fn proxy(adjust: impl FnOnce(&mut RouteSpec)) -> Proxy {
    let proxy =
        Proxy::start(|config| config.trusted_proxies = vec!["127.0.0.0/8".parse().unwrap()]);
    let service = echo("127.0.0.1:0").await;
    proxy.serve(table(&[LOCALHOST], service.port(), adjust));
    proxy
}

async fn status_for(proxy: &Proxy, client: &str) -> String {
    let response = proxy.send_request("GET", "/", &format!("X-Forwarded-For: {client}\r\n")).await;
    response.split(' ').nth(1).unwrap().to_owned()
}

#[tokio::test]
async fn ip_lists_allow_and_deny() {
    let proxy = proxy(|spec| {
        spec.options.ip_allow =
            vec!["1.0.0.0/8".parse().unwrap(), "2001:db8::/32".parse().unwrap()];
        spec.options.ip_deny = vec!["1.2.0.0/16".parse().unwrap()];
    })
    .await;
    for (client, status) in [
        ("1.1.1.1", "200"),
        ("1.2.1.1", "403"),
        ("2.1.1.1", "403"),
        ("2001:db8::1", "200"),
        ("2001:db9::1", "403"),
        ("1.1.1.1, 9.9.9.9", "403"),
        ("9.9.9.9, 1.1.1.1", "200"),
    ] {
        assert_eq!(status_for(&proxy, client).await, status, "{client}");
    }
}

#[tokio::test]
async fn a_rate_limited_client_gets_retry_after() {
    for key in [RateKey::Ip, RateKey::Header("x-key".to_owned()), RateKey::Route] {
        let limit = RateLimit { requests: 2, per: Millis::secs(3_600), burst: 2, key: key.clone() };
        let proxy = proxy(|spec| spec.options.rate_limit = Some(limit)).await;
        let send_request = async |client: &str| {
            let more = format!("X-Forwarded-For: {client}\r\nX-Key: {client}\r\n");
            proxy.send_request("GET", "/", &more).await
        };
        for _ in 0..2 {
            let response = send_request("1.1.1.1").await;
            assert!(response.starts_with("HTTP/1.1 200"), "{key:?}: {response}");
        }
        let response = send_request("1.1.1.1").await;
        assert!(response.starts_with("HTTP/1.1 429"), "{key:?}: {response}");
        let wait = response.lines().find_map(|line| line.strip_prefix("retry-after: ")).unwrap();
        assert!((1_700..=1_801).contains(&wait.parse::<u32>().unwrap()), "{wait}");
        let other = send_request("2.2.2.2").await;
        let wanted = if key == RateKey::Route { "HTTP/1.1 429" } else { "HTTP/1.1 200" };
        assert!(other.starts_with(wanted), "{key:?}: {other}");
    }
}

#[tokio::test]
async fn rates_above_a_thousand_per_second_are_enforced() {
    let limit =
        RateLimit { requests: 7_200_000, per: Millis::secs(3_600), burst: 5, key: RateKey::Route };
    let proxy = proxy(|spec| spec.options.rate_limit = Some(limit)).await;
    let mut stream = TcpStream::connect(proxy.http).await.unwrap();
    let bytes = "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n".repeat(400)
        + "GET / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n";
    let (mut reader, mut writer) = stream.split();
    let (_, response) = tokio::join!(
        async move { writer.write_all(bytes.as_bytes()).await.unwrap() },
        async move {
            let mut all = Vec::new();
            reader.read_to_end(&mut all).await.unwrap();
            String::from_utf8_lossy(&all).into_owned()
        }
    );
    let served = response.matches("1.1 200").count();
    let refused = response.matches("1.1 429").count();
    assert_eq!(served + refused, 401);
    assert!(served >= 5, "{served}");
}

#[tokio::test]
async fn maintenance_mode_admits_exempt_clients() {
    let maintenance = Maintenance {
        status: 503,
        retry_after: Millis::secs(90),
        body: Some("back soon".to_owned()),
        allow: vec!["1.1.1.0/24".parse().unwrap()],
    };
    let proxy = proxy(|spec| spec.options.maintenance = Some(maintenance)).await;
    let response = proxy.send_request("GET", "/", "").await;
    assert!(response.starts_with("HTTP/1.1 503") && response.ends_with("back soon"), "{response}");
    assert!(response.contains("retry-after: 90\r\n"), "{response}");
    assert_eq!(status_for(&proxy, "1.1.1.9").await, "200");
    assert_eq!(status_for(&proxy, "1.1.2.9").await, "503");
}

#[tokio::test]
async fn headers_are_removed_then_set_then_added() {
    let rules = |side: &str| HeaderRules {
        remove: vec!["x-gone".to_owned(), "x-both".to_owned()],
        set: BTreeMap::from([
            ("x-set".to_owned(), "{client_ip} {host} {scheme}".to_owned()),
            ("x-both".to_owned(), side.to_owned()),
        ]),
        add: BTreeMap::from([("x-both".to_owned(), "{request_id}{what}".to_owned())]),
    };
    let proxy = proxy(|spec| {
        spec.options.request_headers = rules("asked");
        spec.options.response_headers =
            HeaderRules { remove: vec!["date".to_owned()], ..rules("answered") };
        spec.options.host_header = HostHeader::Literal("inner.test".to_owned());
    })
    .await;
    let more = "X-Forwarded-For: 1.1.1.1\r\nX-Request-Id: id-1\r\nX-Gone: 1\r\nX-Both: 2\r\n\
                X-Set: 3\r\nX-Stays: 4\r\n";
    let response = proxy.send_request("GET", "/", more).await;
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    let lines = |text: &str, name: &str| {
        let of = text.lines().filter_map(|line| line.strip_prefix(name));
        of.map(str::to_owned).collect::<Vec<_>>()
    };
    assert_eq!(lines(body, "x-set: "), ["1.1.1.1 a.test http"]);
    assert_eq!(lines(body, "x-both: "), ["asked", "id-1{what}"]);
    assert_eq!(lines(body, "x-stays: "), ["4"]);
    assert_eq!(lines(body, "host: "), ["inner.test"]);
    assert!(!body.contains("x-gone"), "{body}");
    assert_eq!(lines(head, "x-set: "), ["1.1.1.1 a.test http"]);
    assert_eq!(lines(head, "x-both: "), ["answered", "id-1{what}"]);
    assert_eq!(lines(head, "x-request-id: "), ["id-1"]);
}

#[tokio::test]
async fn only_a_trusted_proxy_can_set_the_client_address() {
    let trusting = proxy(|_| {}).await;
    let more = "X-Forwarded-For: 9.9.9.9\r\nX-Forwarded-For: 1.1.1.1, 127.0.0.9\r\n\
                X-Request-Id: given\r\n";
    let response = trusting.send_request("GET", "/", more).await;
    let chain = "x-forwarded-for: 9.9.9.9, 1.1.1.1, 127.0.0.9, 127.0.0.1\n";
    assert!(response.contains(chain), "{response}");
    assert!(response.contains("x-real-ip: 1.1.1.1\n"), "{response}");
    assert!(response.contains("forwarded: for=1.1.1.1;host=\"a.test\";proto=http\n"), "{response}");
    assert!(response.contains("x-request-id: given\n"), "{response}");
    let alone = Proxy::start(|_| {});
    let service = echo("127.0.0.1:0").await;
    alone.serve(table(&[LOCALHOST], service.port(), |_| {}));
    let response = alone.send_request("GET", "/", more).await;
    assert!(response.contains("x-forwarded-for: 127.0.0.1\n"), "{response}");
    assert!(
        response.contains("x-real-ip: 127.0.0.1\n") && !response.contains("given"),
        "{response}"
    );
}

#[tokio::test]
async fn a_password_may_be_hashed_by_argon2_and_forwarded() {
    let cheap = Params::new(8, 1, 1, None).unwrap();
    let hasher = Argon2::new(Algorithm::Argon2id, Version::V0x13, cheap);
    let hash = hasher.hash_password_with_salt(b"secret", b"some salt").unwrap().to_string();
    let users = BTreeMap::from([("alice".to_owned(), hash)]);
    for forward in [true, false] {
        let auth = BasicAuth {
            realm: "in".to_owned(),
            users: users.clone(),
            forward,
            ..BasicAuth::default()
        };
        let proxy = proxy(|spec| spec.options.basic_auth = Some(auth)).await;
        // alice:secret, then alice:wrong
        let right = "Authorization: Basic YWxpY2U6c2VjcmV0\r\n";
        let response = proxy.send_request("GET", "/", right).await;
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
        assert_eq!(response.contains("authorization: Basic YWxp"), forward, "{response}");
        let response =
            proxy.send_request("GET", "/", "Authorization: Basic YWxpY2U6d3Jvbmc=\r\n").await;
        assert!(response.starts_with("HTTP/1.1 401"), "{response}");
    }
}

#[tokio::test]
async fn a_stripped_prefix_is_sent_in_a_header() {
    let proxy = proxy(|spec| {
        spec.path = "/api".to_owned();
        spec.options.strip_path = true;
    })
    .await;
    for (asked, arrives) in [
        ("/api", "GET /\n"),
        ("/api/", "GET /\n"),
        ("/api/x/?q=/api", "GET /x/?q=/api\n"),
        ("/%61pi/./x", "GET /x\n"),
        ("/api/a%2Fb", "GET /a%2Fb\n"),
        ("/api//x", "GET //x\n"),
    ] {
        let response = proxy.send_request("GET", asked, "X-Forwarded-Prefix: /lie\r\n").await;
        assert!(response.contains(arrives), "{asked}: {response}");
        assert!(response.contains("x-forwarded-prefix: /api\n"), "{response}");
    }
}

#[tokio::test]
async fn a_redirect_may_drop_path_and_query() {
    let redirect = Redirect {
        to: "{scheme}://www.{host}{path}".to_owned(),
        status: 301,
        keep_path: false,
        keep_query: false,
    };
    let proxy = proxy(|spec| spec.options.redirect = Some(redirect)).await;
    let response = proxy.send_request("GET", "/x?y", "").await;
    assert!(response.starts_with("HTTP/1.1 301"), "{response}");
    assert!(response.contains("location: http://www.a.test/x\r\n"), "{response}");
}

#[tokio::test]
async fn custom_error_pages_apply_only_to_local_replies() {
    let pages = BTreeMap::from([
        (403, "{\"error\":\"no\"}".to_owned()),
        (502, "<h1>broken</h1>".to_owned()),
        (503, "plainly down".to_owned()),
    ]);
    let service = scripted("127.0.0.1:0", |mut stream| async move {
        if read_head(&mut stream).await.starts_with("GET /own") {
            let response = b"HTTP/1.1 503 Own\r\nContent-Length: 3\r\n\r\nown";
            stream.write_all(response).await.unwrap();
        }
    })
    .await;
    let with = |addresses: &[Ipv4Addr], denied: bool| {
        table(addresses, service.port(), |spec| {
            spec.options.error_pages = pages.clone();
            if denied {
                spec.options.ip_deny = vec!["127.0.0.0/8".parse().unwrap()];
            }
        })
    };
    let proxy = Proxy::serving(with(&[LOCALHOST], false));
    let response = proxy.send_request("GET", "/own", "").await;
    assert!(
        response.starts_with("HTTP/1.1 503 Own") && response.ends_with("\r\n\r\nown"),
        "{response}"
    );
    for (addresses, denied, status, kind) in [
        (&[LOCALHOST][..], false, 502, "text/html"),
        (&[], false, 503, "text/plain"),
        (&[LOCALHOST], true, 403, "application/json"),
    ] {
        proxy.serve(with(addresses, denied));
        let response = proxy.send_request("GET", "/", "Accept: text/html\r\n").await;
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{response}");
        assert!(response.contains(&format!("content-type: {kind}")), "{response}");
        assert!(response.ends_with(&pages[&status]), "{response}");
    }
}

/// Sends a request and decodes the chunked response.
async fn unchunked(proxy: &Proxy, path: &str, more: &str) -> (String, Vec<u8>) {
    let mut stream = TcpStream::connect(proxy.http).await.unwrap();
    let text = format!("GET {path} HTTP/1.1\r\nHost: a.test\r\n{more}Connection: close\r\n\r\n");
    stream.write_all(text.as_bytes()).await.unwrap();
    let head = read_head(&mut stream).await.to_lowercase();
    let mut rest = Vec::new();
    stream.read_to_end(&mut rest).await.unwrap();
    if !head.contains("transfer-encoding: chunked") {
        return (head, rest);
    }
    let mut body = Vec::new();
    let mut left = &rest[..];
    loop {
        let end = left.windows(2).position(|pair| pair == b"\r\n").unwrap();
        let size = usize::from_str_radix(std::str::from_utf8(&left[..end]).unwrap(), 16).unwrap();
        if size == 0 {
            return (head, body);
        }
        left = &left[end + 2..];
        body.extend_from_slice(&left[..size]);
        left = &left[size + 2..];
    }
}

/// Starts a service whose response is described by the path, `/KIND/ENCODING/BYTES`, with the extra
/// header lines `more`.
async fn pages(more: &'static str) -> u16 {
    let here = scripted("127.0.0.1:0", move |mut stream| async move {
        loop {
            let head = read_head(&mut stream).await;
            let mut words = head.split(' ');
            let method = words.next().unwrap();
            let path = words.next().unwrap_or_default();
            let parts: Vec<&str> = path.trim_start_matches('/').split('/').collect();
            let [kind, encoding, bytes] = parts[..] else { return };
            let kind = kind.replace('.', "/");
            let bytes = bytes.parse::<usize>().unwrap();
            let encoding = match encoding {
                "none" => String::new(),
                encoding => format!("Content-Encoding: {encoding}\r\n"),
            };
            let text = "all work and no play ".repeat(bytes / 21 + 1);
            let body = if method == "HEAD" { "" } else { &text[..bytes] };
            let response = format!(
                "HTTP/1.1 200 OK\r\nContent-Type: {kind}\r\n{encoding}{more}\
                 Content-Length: {bytes}\r\nETag: \"tag\"\r\nAccept-Ranges: bytes\r\n\r\n{body}"
            );
            if stream.write_all(response.as_bytes()).await.is_err() {
                return;
            }
        }
    })
    .await;
    here.port()
}

#[tokio::test]
async fn text_is_compressed_if_the_client_accepts_it() {
    let port = pages("").await;
    let proxy = Proxy::serving(table(&[LOCALHOST], port, |spec| spec.options.compress = true));
    for bytes in [1_024, 5_000, 3_000_000] {
        let path = format!("/text.html/none/{bytes}");
        let (head, body) = unchunked(&proxy, &path, "Accept-Encoding: br, gzip\r\n").await;
        assert!(head.contains("content-encoding: gzip\r\n"), "{head}");
        assert!(head.contains("vary: accept-encoding\r\n"), "{head}");
        assert!(head.contains("etag: w/\"tag\"\r\n"), "{head}");
        assert!(!head.contains("accept-ranges") && !head.contains("content-length"), "{head}");
        assert!(body.len() < bytes / 4, "{}", body.len());
        let mut text = String::new();
        GzDecoder::new(&body[..]).read_to_string(&mut text).unwrap();
        assert_eq!(text.len(), bytes);
        assert!(text.starts_with("all work and no play all"));
    }
    let (head, body) = unchunked(&proxy, "/text.html/none/5000", "").await;
    assert!(head.contains("vary: accept-encoding\r\n"), "{head}");
    assert!(head.contains("etag: \"tag\"\r\n") && !head.contains("content-encoding"), "{head}");
    assert_eq!(body.len(), 5_000);
    for path in ["/image.png/none/5000", "/text.html/br/5000", "/text.html/none/1023"] {
        let (head, _) = unchunked(&proxy, path, "Accept-Encoding: gzip\r\n").await;
        assert!(!head.contains("gzip") && !head.contains("vary"), "{path}: {head}");
        assert!(head.contains("content-length: "), "{path}: {head}");
    }
    let head =
        proxy.send_request("HEAD", "/text.html/none/5000", "Accept-Encoding: gzip\r\n").await;
    assert!(head.starts_with("HTTP/1.1 200") && !head.contains("gzip"), "{head}");
    proxy.serve(table(&[LOCALHOST], port, |_| {}));
    let (head, _) = unchunked(&proxy, "/text.html/none/5000", "Accept-Encoding: gzip\r\n").await;
    assert!(!head.contains("gzip"), "only if requested: {head}");
    let port = pages("Cache-Control: no-transform\r\n").await;
    proxy.serve(table(&[LOCALHOST], port, |spec| spec.options.compress = true));
    let (head, _) = unchunked(&proxy, "/text.html/none/5000", "Accept-Encoding: gzip\r\n").await;
    assert!(!head.contains("gzip"), "{head}");
}

#[tokio::test]
async fn compression_does_not_delay_chunks() {
    let service = scripted("127.0.0.1:0", |mut stream| async move {
        read_head(&mut stream).await;
        let head = "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\n\
                    Transfer-Encoding: chunked\r\n\r\n5\r\nfirst\r\n";
        stream.write_all(head.as_bytes()).await.unwrap();
        // Withhold the rest until the client has received the first part.
        let mut signal = [0; 1];
        let _ = tokio::time::timeout(Duration::from_secs(20), stream.read(&mut signal)).await;
    })
    .await;
    let proxy =
        Proxy::serving(table(&[LOCALHOST], service.port(), |spec| spec.options.compress = true));
    let mut stream = TcpStream::connect(proxy.http).await.unwrap();
    let send_request = b"GET / HTTP/1.1\r\nHost: a.test\r\nAccept-Encoding: gzip\r\n\r\n";
    stream.write_all(send_request).await.unwrap();
    let head = read_head(&mut stream).await.to_lowercase();
    assert!(head.contains("content-encoding: gzip"), "{head}");
    let reading = async {
        let mut got = Vec::new();
        loop {
            got.push(stream.read_u8().await.unwrap());
            let Some(at) = got.windows(2).position(|pair| pair == b"\r\n") else { continue };
            let mut text = [0; 5];
            if GzDecoder::new(&got[at + 2..]).read_exact(&mut text).is_ok() {
                return text;
            }
        }
    };
    let text = tokio::time::timeout(Duration::from_secs(15), reading).await;
    assert_eq!(&text.expect("the first part arrives before the rest"), b"first");
}
