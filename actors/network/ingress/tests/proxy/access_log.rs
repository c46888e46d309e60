//! The access log as a file.

use crate::support::{Proxy, TIMEOUT, echo, read_head, table};
use crate::virtual_time;
use jaco_model::entity::RouteCause;
use jaco_model::spec::AccessLog;
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};

/// Waits until the file has `wanted` lines and returns them.
pub(crate) async fn lines(path: &Path, wanted: usize) -> Vec<String> {
    let reading = async {
        loop {
            let text = std::fs::read_to_string(path).unwrap();
            if text.lines().count() >= wanted {
                return text.lines().map(str::to_owned).collect();
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, reading).await.expect("the log lines are written")
}

#[tokio::test]
async fn a_line_has_client_request_and_replica_but_no_secret() {
    let upstream = echo("127.0.0.1:0").await;
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("access.log");
    let proxy = Proxy::start(|config| {
        config.access_log = AccessLog::All;
        config.access_log_file = Some(path.clone());
        config.names = vec!["n1".to_owned()];
    });
    proxy.serve(table(&[Ipv4Addr::LOCALHOST], upstream.port(), |_| {}));
    let request = "POST /cart?token=hush HTTP/1.1\r\nHost: a.test\r\nUser-Agent: probe/1\r\n\
                   Referer: https://b.test/\r\nAuthorization: Basic hush\r\nCookie: id=hush\r\n\
                   X-Forwarded-For: 192.0.2.9\r\nContent-Length: 5\r\nConnection: close\r\n\r\nhello";
    assert!(proxy.raw(request).await.starts_with("HTTP/1.1 200"));
    let unknown = "GET / HTTP/1.1\r\nHost: c.test\r\nConnection: close\r\n\r\n";
    assert!(proxy.raw(unknown).await.starts_with("HTTP/1.1 404"));
    let all = lines(&path, 2).await;
    assert!(!all.concat().contains("hush"), "{all:#?}");
    let line: serde_json::Value = serde_json::from_str(&all[0]).unwrap();
    for (field, value) in [
        ("host", "a.test"),
        ("method", "POST"),
        ("path", "/cart"),
        ("protocol", "HTTP/1.1"),
        ("client", "127.0.0.1"),
        ("deployment", "shop"),
        ("service", "web"),
        ("replica", "shop-web-0.g1"),
        ("node", "n1"),
        ("user_agent", "probe/1"),
        ("referer", "https://b.test/"),
        ("reason", ""),
    ] {
        assert_eq!(line[field], value, "{field}: {line:#}");
    }
    for (field, value) in [("status", 200), ("bytes_in", 5), ("attempts", 1)] {
        assert_eq!(line[field], value, "{field}: {line:#}");
    }
    assert!(line["bytes_out"].as_u64() > Some(0) && line["upstream_us"].is_u64(), "{line:#}");
    assert!(line.get("trusted_chain").is_none(), "no proxy is trusted: {line:#}");
    assert!(line.get("tls_version").is_none(), "{line:#}");
    let line: serde_json::Value = serde_json::from_str(&all[1]).unwrap();
    assert_eq!((&line["status"], &line["reason"]), (&404.into(), &"no_route".into()));
}

/// The path identifies each request in the log.
#[tokio::test]
async fn a_route_selects_the_requests_to_log() {
    let upstream = echo("127.0.0.1:0").await;
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("access.log");
    let proxy = Proxy::start(|config| {
        config.access_log = AccessLog::Off;
        config.access_log_file = Some(path.clone());
    });
    let mut wanted = Vec::new();
    let settings = [None, Some(AccessLog::Off), Some(AccessLog::Errors), Some(AccessLog::All)];
    for (turn, setting) in settings.into_iter().enumerate() {
        proxy.serve(table(&[Ipv4Addr::LOCALHOST], upstream.port(), |spec| {
            spec.options.access_log = setting;
            spec.options.body_limit = Some(0);
        }));
        let good = format!("/good{turn}");
        let bad = format!("/bad{turn}");
        assert!(proxy.send_request("GET", &good, "").await.starts_with("HTTP/1.1 200"));
        let refused = proxy.send_request("POST", &bad, "Content-Length: 1\r\n").await;
        assert!(refused.starts_with("HTTP/1.1 413"), "{refused}");
        match setting {
            None | Some(AccessLog::Off) => {}
            Some(AccessLog::Errors) => wanted.push(bad),
            Some(AccessLog::All) => wanted.extend([good, bad]),
        }
    }
    let paths = |line: &String| -> String {
        let line: serde_json::Value = serde_json::from_str(line).unwrap();
        line["path"].as_str().unwrap().to_owned()
    };
    let written: Vec<String> = lines(&path, wanted.len()).await.iter().map(paths).collect();
    assert_eq!(written, wanted);
}

#[test]
fn a_visitor_who_gives_up_is_logged_with_the_attempt_and_counts_as_failed() {
    virtual_time::run(async {
        let service = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("access.log");
        let proxy = virtual_time::proxy(|config| {
            config.access_log = AccessLog::All;
            config.access_log_file = Some(path.clone());
        });
        let table = table(&[Ipv4Addr::LOCALHOST], service.local_addr().unwrap().port(), |_| {});
        proxy.serve(table.clone());
        let mut visitor = TcpStream::connect(proxy.http).await.unwrap();
        visitor.write_all(b"GET / HTTP/1.1\r\nHost: a.test\r\n\r\n").await.unwrap();
        let (mut hanging, _) = service.accept().await.unwrap();
        read_head(&mut hanging).await;
        tokio::time::advance(Duration::from_secs(20)).await;
        drop(visitor);
        let line: serde_json::Value = serde_json::from_str(&lines(&path, 1).await[0]).unwrap();
        assert_eq!((&line["status"], &line["attempts"]), (&499.into(), &1.into()));
        let visits = proxy.handle.route_watcher().take_visits(table.route("a.test", "").unwrap());
        let cause = visits.prevailing_failure().map(|failure| failure.cause);
        assert_eq!(cause, Some(RouteCause::Timeout));
    });
}
