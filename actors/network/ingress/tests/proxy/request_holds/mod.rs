//! Request holds, in virtual time: their beginning and end, and what a request meets afterwards.

mod clients;
mod entry;
mod queue;
mod running;

use crate::access_log::lines;
use crate::forward_auth::{add, compiled, guarded, route, settings};
use crate::support::{Proxy, TIMEOUT, echo, read_all, table};
use crate::virtual_time;
use jaco_ingress::HoldCounts;
use jaco_ingress_core::Table;
use jaco_model::Millis;
use jaco_model::request_hold::{MAX_HOLD, QUIESCE_LASTS, Quiesce};
use jaco_model::spec::{AccessLog, ForwardAuth};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::{Instant, advance, sleep};

const LOCALHOST: Ipv4Addr = Ipv4Addr::LOCALHOST;
const GET: &str = "GET / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n";

/// Enough for a request that nothing delays.
const MOMENT: Duration = Duration::from_millis(200);

/// Returns the table in which the service `name` awaits `awaited`.
fn awaiting(mut table: Table, name: &str, awaited: &str) -> Table {
    let service = table.services.values_mut().find(|service| service.name.as_str() == name);
    Arc::make_mut(service.unwrap()).awaited = [awaited.into()].into();
    table
}

/// Returns a table in which `web` has a replica, and its database is away.
fn without_database(port: u16) -> Table {
    awaiting(serving(port), "web", "db")
}

fn without_replica() -> Table {
    awaiting(table(&[], 80, |_| {}), "web", "web")
}

fn serving(port: u16) -> Table {
    table(&[LOCALHOST], port, |_| {})
}

fn call(holds: bool) -> Quiesce {
    Quiesce {
        instance: "shop-db-0.g1".parse().unwrap(),
        deployment: "shop".into(),
        service: "db".into(),
        affected: ["web".into()].into(),
        holds,
    }
}

fn proxy_with(table: Table) -> Proxy {
    let proxy = virtual_time::proxy(|_| {});
    proxy.serve(table);
    proxy
}

async fn echo_port() -> u16 {
    echo("127.0.0.1:0").await.port()
}

async fn send(proxy: &Proxy, request: &str) -> TcpStream {
    let mut stream = TcpStream::connect(proxy.http).await.unwrap();
    stream.write_all(request.as_bytes()).await.unwrap();
    stream
}

/// Sends a request, and returns once it is held.
async fn send_held(proxy: &Proxy, request: &str) -> TcpStream {
    let before = counts(proxy).waiting;
    let stream = send(proxy, request).await;
    until(|| counts(proxy).waiting > before).await;
    stream
}

/// Returns the counts of the first service that has held a request.
fn counts(proxy: &Proxy) -> HoldCounts {
    let holds = proxy.handle.stats_reader().read().holds;
    holds.first().map(|(_, counts)| *counts).unwrap_or_default()
}

async fn until(is_so: impl Fn() -> bool) {
    let waiting = async {
        while !is_so() {
            sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, waiting).await.expect("the expected state is reached");
}

/// Checks that the response comes at once and has this status, and returns it.
async fn expect_status(stream: &mut TcpStream, status: u16) -> String {
    let began = Instant::now();
    let response = read_all(stream).await;
    assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{response}");
    assert!(began.elapsed() < MOMENT, "{:?}", began.elapsed());
    response
}

#[test]
fn a_request_waits_from_the_call_until_the_table_has_the_database_again() {
    virtual_time::run(async {
        let port = echo_port().await;
        let proxy = proxy_with(serving(port));
        proxy.handle.quiesce(&call(true));
        let mut stream = send_held(&proxy, GET).await;
        for table in [serving(port), without_database(port)] {
            proxy.serve(table);
            sleep(MOMENT).await;
            assert_eq!(counts(&proxy).waiting, 1);
        }
        proxy.serve(serving(port));
        expect_status(&mut stream, 200).await;
        let counts = counts(&proxy);
        assert_eq!((counts.waiting, counts.released), (0, 1));
        assert!(counts.waited >= 2 * MOMENT, "{counts:?}");
        assert_eq!(proxy.handle.stats_reader().read().routes[0].requests.held, 1);
    });
}

#[test]
fn a_call_ends_when_it_is_called_off_or_not_repeated() {
    virtual_time::run(async {
        let proxy = proxy_with(serving(echo_port().await));
        proxy.handle.quiesce(&call(true));
        let mut stream = send_held(&proxy, GET).await;
        proxy.handle.quiesce(&call(false));
        expect_status(&mut stream, 200).await;
        proxy.handle.quiesce(&call(true));
        let mut stream = send_held(&proxy, GET).await;
        advance(QUIESCE_LASTS).await;
        expect_status(&mut stream, 200).await;
    });
}

#[test]
fn after_an_expired_hold_only_a_route_without_replicas_fails() {
    virtual_time::run(async {
        for (table, status) in
            [(without_database(echo_port().await), 200), (without_replica(), 503)]
        {
            let proxy = proxy_with(table.clone());
            advance(MAX_HOLD / 2).await;
            let mut stream = send_held(&proxy, GET).await;
            advance(MAX_HOLD / 2).await;
            expect_status(&mut stream, status).await;
            proxy.serve(table);
            expect_status(&mut send(&proxy, GET).await, status).await;
            assert_eq!(counts(&proxy).expired, 1);
        }
    });
}

#[test]
fn no_request_waits_longer_for_two_stops_in_a_row() {
    virtual_time::run(async {
        let port = echo_port().await;
        let proxy = proxy_with(without_database(port));
        let mut stream = send_held(&proxy, GET).await;
        advance(MAX_HOLD / 2).await;
        proxy.serve(awaiting(serving(port), "web", "cache"));
        advance(MAX_HOLD / 2).await;
        expect_status(&mut stream, 200).await;
        send_held(&proxy, GET).await;
    });
}

#[test]
fn a_held_upload_reaches_the_new_port_and_its_wait_is_logged_but_no_timeout() {
    virtual_time::run(async {
        let directory = tempfile::tempdir().unwrap();
        let log = directory.path().join("access.log");
        let proxy = virtual_time::proxy(|config| {
            config.header_timeout = Duration::from_secs(1);
            config.idle_timeout = Duration::from_secs(1);
            config.min_rate_grace = Duration::from_secs(1);
            config.access_log = AccessLog::All;
            config.access_log_file = Some(log.clone());
        });
        let impatient = |addresses: &[Ipv4Addr], port: u16| {
            table(addresses, port, |spec| {
                spec.options.timeouts.request = Millis::secs(1);
                spec.options.timeouts.response = Millis::secs(1);
                spec.options.timeouts.read = Millis::secs(1);
            })
        };
        proxy.serve(awaiting(impatient(&[], 1), "web", "web"));
        let upload = "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 10\r\n\
                      Connection: close\r\n\r\nhello";
        let mut stream = send_held(&proxy, upload).await;
        advance(Duration::from_secs(20)).await;
        proxy.serve(impatient(&[LOCALHOST], echo_port().await));
        sleep(MOMENT).await;
        stream.write_all(b"world").await.unwrap();
        let response = expect_status(&mut stream, 200).await;
        assert!(response.contains("body 10\n"), "{response}");
        let line: serde_json::Value = serde_json::from_str(&lines(&log, 1).await[0]).unwrap();
        assert!(line["held_us"].as_u64() >= Some(20_000_000), "{line:#}");
    });
}

#[test]
fn the_hold_of_an_auth_service_does_not_count_for_its_timeout() {
    virtual_time::run(async {
        let port = echo_port().await;
        let table = guarded(port, ForwardAuth { timeout: Millis::secs(1), ..settings(port) });
        let proxy = proxy_with(awaiting(table.clone(), "auth", "db"));
        let mut stream = send_held(&proxy, &GET.replace("GET /", "GET /app")).await;
        advance(Duration::from_secs(20)).await;
        sleep(MOMENT).await;
        proxy.serve(table);
        expect_status(&mut stream, 200).await;
    });
}

#[test]
fn a_held_request_passes_no_route_that_was_removed_or_got_a_guard() {
    virtual_time::run(async {
        let port = echo_port().await;
        let only_posts = table(&[LOCALHOST], port, |spec| {
            spec.options.methods.insert("POST".to_owned());
        });
        for (table, status) in [(Table::default(), 404), (only_posts, 503)] {
            let proxy = proxy_with(without_database(port));
            let mut stream = send_held(&proxy, GET).await;
            proxy.serve(table);
            expect_status(&mut stream, status).await;
        }
    });
}

#[test]
fn a_held_request_meets_the_guard_of_a_new_route_for_any_spelling_of_its_path() {
    virtual_time::run(async {
        let port = echo_port().await;
        let mut admin = route("/admin", "web", port);
        admin.options.methods.insert("POST".to_owned());
        let mut newest = serving(port);
        add(&mut newest, compiled("shop", &admin));
        for (line, status) in [("GET /admin/users", 503), ("GET /Admin", 503), ("GET /cart", 200)] {
            let proxy = proxy_with(without_database(port));
            let mut stream = send_held(&proxy, &GET.replace("GET /", line)).await;
            proxy.serve(newest.clone());
            expect_status(&mut stream, status).await;
        }
    });
}

#[test]
fn a_held_request_passes_a_guarded_route_unless_its_access_has_changed() {
    virtual_time::run(async {
        let port = echo_port().await;
        let before = guarded(port, settings(port));
        let impatient = ForwardAuth { timeout: Millis::secs(5), ..settings(port) };
        let stricter = ForwardAuth { path: "/verify/admins".to_owned(), ..settings(port) };
        for (auth, status) in [(impatient, 200), (stricter, 503)] {
            let proxy = proxy_with(awaiting(before.clone(), "web", "db"));
            let mut stream = send_held(&proxy, &GET.replace("GET /", "GET /app")).await;
            proxy.serve(guarded(port, auth));
            expect_status(&mut stream, status).await;
        }
    });
}

#[test]
fn a_proxy_that_gets_no_more_tables_lets_its_requests_go_on() {
    virtual_time::run(async {
        let proxy = proxy_with(without_database(echo_port().await));
        let mut stream = send_held(&proxy, GET).await;
        proxy.handle.retire(Duration::ZERO).await;
        expect_status(&mut stream, 200).await;
        let proxy = proxy_with(without_replica());
        let mut stream = send_held(&proxy, GET).await;
        proxy.handle.drain();
        expect_status(&mut stream, 503).await;
    });
}
