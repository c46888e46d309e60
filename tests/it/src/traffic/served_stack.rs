//! Open-loop load on a service through its route, its published port and its DNS name.

use anyhow::{Context, Result};
use jaco_lab::Program;
use serde_json::{Value, json};

use crate::deploy::image_files::with_libraries;
use crate::deploy::stack::probe;
use crate::{Cluster, Load, Requests};

/// The route's domain and the published port.
const DOMAIN: &str = Requests::STEADY.domain;
const PORT: u16 = 8000;

/// The image of `client`: an nginx, and the probe.
const CLIENT_IMAGE: &str = "jaco-nginx:dev";

/// Port 80 resolves `web` once at startup; port 81 queries the engine's resolver. Retries are off
/// so that they cannot hide failures.
const NGINX_CONF: &str = "
daemon off; master_process off; user root; pid /nginx.pid;
events {}
http {
    access_log off;
    proxy_next_upstream off;
    proxy_http_version 1.1;
    server { listen 80; location / { proxy_pass http://web:8080; } }
    server { listen 81; resolver 127.0.0.11; set $web web; location / { proxy_pass http://$web:8080; } }
}";

/// Imports the client image of [`served_stack`] on every host.
pub fn import_client(c: &Cluster) -> Result<()> {
    let mut files = with_libraries(&Program::fetch("nginx", "nginx")?, "nginx")?;
    let texts = [
        ("etc/nginx/nginx.conf", NGINX_CONF),
        ("etc/passwd", "root:x:0:0::/:\n"),
        ("etc/group", "root:x:0:\n"),
        ("var/lib/nginx/.keep", ""),
    ];
    files.extend(texts.map(|(path, text)| (path.to_owned(), text.into())));
    files.push(("probe".to_owned(), std::fs::read(c.probe())?));
    c.lab().import_files_everywhere(&files, CLIENT_IMAGE)
}

/// The deployment `shop`: `web` without a health check behind a route and a published port, and a
/// `client` on each node. `web` exits at once on SIGTERM.
#[must_use]
pub fn served_stack(replicas: usize) -> Value {
    let web = probe(json!({
        "ports": [format!("{PORT}:8080")],
        "deploy": { "replicas": replicas },
        "x-jaco": { "routes": [{ "domain": DOMAIN, "port": 8080, "tls": "off" }] },
    }));
    let client = probe(json!({
        "image": CLIENT_IMAGE,
        "entrypoint": ["/nginx", "-e", "stderr"],
        "depends_on": ["web"],
        "deploy": { "mode": "global" },
    }));
    json!({ "services": { "web": web, "client": client } })
}

/// Runs `work` and fails if any request to `web` of [`served_stack`] fails meanwhile.
///
/// Node `from` sends 40 requests per second on each path: the route, the published port, the DNS
/// name from a container, and an nginx in that container.
pub fn without_failed_requests(
    c: &mut Cluster,
    from: usize,
    what: &str,
    work: impl FnOnce(&mut Cluster) -> Result<()>,
) -> Result<()> {
    let (host, client) = (c.node(from).host(), c.node(from).container("shop", "client")?);
    let requests = Requests {
        method: "fresh",
        connections: 4,
        per_second: 40,
        timeout_ms: None,
        ..Requests::STEADY
    };
    let mut loads = [
        requests.start_on(host)?,
        Requests { server: &format!("127.0.0.1:{PORT}"), ..requests }.start_on(host)?,
        Requests { server: "web:8080", ..requests }.start_in(host, &client.id)?,
        Requests { path: "/?nginx", ..requests }.start_in(host, &client.id)?,
    ];
    let started = loads.iter_mut().try_for_each(Load::await_start);
    let worked = started.and_then(|()| work(c));
    let tallies = loads.map(Load::finish);
    worked.and(tallies.into_iter().collect()).with_context(|| format!("during {what}"))
}
