//! Route guards against alternative spellings of a path, compared with nginx serving real files.

use crate::support::{Proxy, table};
use jaco_ingress_core::{Route, Table, VirtualHost};
use jaco_lab::Program;
use jaco_model::Millis;
use jaco_model::spec::{
    BasicAuth, Maintenance, RateKey, RateLimit, RouteOptions, RouteSpec, TlsMode,
};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::process::Child;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;

const LOCALHOST: Ipv4Addr = Ipv4Addr::LOCALHOST;
/// nginx maps all of these to the same file.
const SPELLINGS: [&str; 12] = [
    "/admin/x",
    "/./admin/x",
    "/app/../admin/x",
    "/%61dmin/x",
    "//admin/x",
    "///admin/x",
    "/.//admin/x",
    "/admin%2fx",
    "/%2fadmin/x",
    "/app/..%2fadmin/x",
    "/admin//x",
    "/admin/%2e/x",
];

/// An nginx file server with one open port and one that protects `/admin` with a password.
struct Nginx {
    open: u16,
    closed: u16,
    child: Child,
    _directory: tempfile::TempDir,
}

impl Drop for Nginx {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Nginx {
    async fn start() -> Nginx {
        let directory = tempfile::tempdir().unwrap();
        let at = directory.path().display();
        for (name, text) in [("app/x", "open"), ("admin/x", "secret"), ("x", "open")] {
            let path = directory.path().join("files").join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        std::fs::write(directory.path().join("users"), "u:{PLAIN}p\n").unwrap();
        let [open, closed] = [(); 2].map(|()| jaco_lab::reserve_port().unwrap());
        let config = format!(
            "daemon off; master_process off; pid {at}/pid; error_log {at}/log warn;
            events {{ worker_connections 64; }}
            http {{
                access_log off; client_body_temp_path {at}/body; proxy_temp_path {at}/proxy;
                fastcgi_temp_path {at}/fastcgi; uwsgi_temp_path {at}/uwsgi;
                scgi_temp_path {at}/scgi; root {at}/files;
                server {{ listen 127.0.0.1:{open}; }}
                server {{
                    listen 127.0.0.1:{closed};
                    location /admin {{ auth_basic in; auth_basic_user_file {at}/users; }}
                }}
            }}"
        );
        std::fs::write(directory.path().join("conf"), config).unwrap();
        let mut command = Program::fetch("nginx", "nginx").unwrap().command();
        command.args(["-e", "stderr", "-p"]).arg(directory.path()).arg("-c");
        let child = command.arg(directory.path().join("conf")).spawn().unwrap();
        let nginx = Nginx { open, closed, child, _directory: directory };
        for _ in 0..400 {
            if TcpStream::connect((LOCALHOST, closed)).await.is_ok() {
                return nginx;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        panic!("nginx does not listen");
    }
}

/// A route for all paths, and one for `/admin` with these options.
fn guarded(port: u16, options: RouteOptions) -> Table {
    let mut table = table(&[LOCALHOST], port, |spec| spec.tls = TlsMode::Off);
    let mut site = VirtualHost::clone(table.virtual_hosts.get("a.test").unwrap());
    let open = site.routes.get("").unwrap().clone();
    let spec = RouteSpec {
        target: open.spec.target.clone(),
        options,
        ..jaco_fixtures::route("a.test", "/admin", TlsMode::Off)
    };
    let options = Arc::new(spec.options.clone());
    site.routes.extend([Arc::new(Route::new(open.deployment.clone(), &spec, options))]);
    table.virtual_hosts.extend([Arc::new(site)]);
    table
}

fn status(response: &str) -> u16 {
    response.split(' ').nth(1).and_then(|code| code.parse().ok()).expect(response)
}

#[tokio::test]
#[ignore = "needs nginx"]
async fn a_password_holds_for_every_spelling_as_behind_nginx() {
    let nginx = Nginx::start().await;
    let users = BTreeMap::from([("u".to_owned(), bcrypt::hash("p", 4).unwrap())]);
    let auth = BasicAuth { realm: "in".to_owned(), users, ..BasicAuth::default() };
    let proxy = Proxy::serving(guarded(
        nginx.open,
        RouteOptions { basic_auth: Some(auth), ..RouteOptions::default() },
    ));
    for path in SPELLINGS.into_iter().chain(["/x", "/app/x", "/admin"]) {
        let ours = proxy.send_request("GET", path, "").await;
        let mut stream = TcpStream::connect((LOCALHOST, nginx.closed)).await.unwrap();
        let request = format!("GET {path} HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n");
        tokio::io::AsyncWriteExt::write_all(&mut stream, request.as_bytes()).await.unwrap();
        let theirs = crate::support::read_all(&mut stream).await;
        assert_eq!(status(&ours), status(&theirs), "{path}");
        assert!(!ours.contains("secret"), "{path}: {ours}");
        let known = proxy.send_request("GET", path, "Authorization: Basic dTpw\r\n").await;
        assert_ne!(status(&known), 401, "{path}");
    }
}

#[tokio::test]
async fn a_guard_password_is_not_forwarded() {
    let proxy = Proxy::start(|_| {});
    let service = crate::support::echo("127.0.0.1:0").await;
    let users = BTreeMap::from([("u".to_owned(), bcrypt::hash("p", 4).unwrap())]);
    for (forward, path, is_passed_on) in [
        (false, "/Admin/x", false),
        (false, "/admin/x", false),
        (false, "/x", true),
        (true, "/Admin/x", true),
    ] {
        let auth = BasicAuth {
            realm: "in".to_owned(),
            users: users.clone(),
            forward,
            ..BasicAuth::default()
        };
        let options = RouteOptions { basic_auth: Some(auth), ..RouteOptions::default() };
        proxy.serve(guarded(service.port(), options));
        let response = proxy.send_request("GET", path, "Authorization: Basic dTpw\r\n").await;
        assert_eq!(response.contains("\nauthorization: "), is_passed_on, "{path}: {response}");
    }
}

#[tokio::test]
#[ignore = "needs nginx"]
async fn all_guards_hold_for_every_spelling() {
    let nginx = Nginx::start().await;
    let proxy = Proxy::start(|_| {});
    let plain = RouteOptions::default;
    let maintenance =
        Maintenance { status: 503, retry_after: Millis::secs(5), body: None, allow: Vec::new() };
    let rate_limit =
        RateLimit { requests: 1, per: Millis::secs(3_600), burst: 1, key: RateKey::Route };
    for (wanted, options) in [
        (403, RouteOptions { ip_deny: vec!["127.0.0.0/8".parse().unwrap()], ..plain() }),
        (403, RouteOptions { ip_allow: vec!["192.0.2.0/24".parse().unwrap()], ..plain() }),
        (405, RouteOptions { methods: BTreeSet::from(["POST".to_owned()]), ..plain() }),
        (503, RouteOptions { maintenance: Some(maintenance), ..plain() }),
        (429, RouteOptions { rate_limit: Some(rate_limit), ..plain() }),
    ] {
        proxy.serve(guarded(nginx.open, options));
        if wanted == 429 {
            assert_eq!(
                status(&proxy.send_request("GET", "/admin/x", "").await),
                200,
                "the first may pass"
            );
        }
        for path in SPELLINGS {
            assert_eq!(status(&proxy.send_request("GET", path, "").await), wanted, "{path}");
        }
        assert_eq!(status(&proxy.send_request("GET", "/app/x", "").await), 200);
    }
}
