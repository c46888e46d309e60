//! The deployments on the page. All run the probe, under the image names of a small company.

use anyhow::Result;
use jaco_it::{Cluster, Stack, probe};
use serde_json::{Value, json};

/// Users' text that would run if the page parsed it.
/// Has no spaces, because an error shows only the first word of a program.
pub(crate) const MARKUP: &str = "<script>alert(1)</script><img/src/onerror=alert(2)>";

/// The end of the log of the relay in [`mail`].
pub(crate) const LAST_LINES: &str = "relay: queued mail from <orders@example.com>\n\
    relay: \x1b[33mwarning\x1b[0m: 18204 messages wait in the queue\n\
    relay: fatal: cannot allocate memory";

/// Applies a deployment through the first node, after giving its images to all hosts.
pub(crate) fn apply(c: &Cluster, name: &str, services: &Value, flags: &[&str]) -> Result<()> {
    for service in services.as_object().into_iter().flat_map(|by_name| by_name.values()) {
        let image = service["image"].as_str().unwrap_or_default();
        c.lab().import_probe_everywhere(c.probe(), image)?;
    }
    let stack = Stack::new(name, json!({ "services": services }))?;
    c.node(0).ok(&[&["apply", &stack.path()], flags].concat()).map(drop)
}

/// Five replicas and a schedule. A rollout of `web` waits for `delay` after each replica.
pub(crate) fn shop(version: &str, delay: &str) -> Value {
    let mut web = served(&format!("shop/web:{version}"), 3, "shop.example.com");
    // All images have the same id, so the name alone would replace nothing.
    web["environment"] = json!({ "VERSION": version });
    web["deploy"]["update_config"]["delay"] = json!(delay);
    let on_first = json!({ "placement": { "constraints": ["node.hostname == node-1"] } });
    let report = json!({
        "image": "shop/report:1.3",
        "command": ["job", "0", "0"],
        "x-jaco": { "schedule": "@yearly" },
    });
    json!({
        "web": web,
        "db": probe(json!({ "image": "postgres:17", "volumes": ["/data"], "deploy": on_first })),
        "worker": probe(json!({ "image": "shop/worker:2.4.0", "deploy": on_first })),
        "report": probe(report),
    })
}

/// Healthy deployments, by name.
pub(crate) fn neighbours() -> [(&'static str, Value); 5] {
    let agent = probe(json!({ "image": "vector:0.44", "deploy": { "mode": "global" } }));
    let api = served("api/gateway:5.1.2", 4, "api.example.com");
    let auth = served("keycloak:26.1", 2, "login.example.com");
    let accounts = probe(json!({ "image": "postgres:17", "volumes": ["/data"] }));
    let standby = json!({ "standby": "manual" });
    let cache = probe(json!({ "image": "valkey:8.0", "volumes": ["/data"], "x-jaco": standby }));
    let auto = json!({ "standby": "auto" });
    let gitea = probe(json!({ "image": "gitea:1.23", "volumes": ["/data"], "x-jaco": auto }));
    [
        ("api", json!({ "gateway": api, "cache": cache })),
        ("auth", json!({ "server": auth, "db": accounts })),
        ("blog", json!({ "web": served("ghost:5.109", 2, "blog.example.com") })),
        ("git", json!({ "gitea": gitea })),
        ("logging", json!({ "agent": agent })),
    ]
}

/// Deployments that would survive the loss of any host, by name.
pub(crate) fn survivors() -> [(&'static str, Value); 3] {
    let with_standby = |mut service: Value| {
        service["volumes"] = json!(["/data"]);
        service["x-jaco"]["standby"] = json!("auto");
        service
    };
    let shop = json!({
        "web": served("shop/web:2.4.0", 3, "shop.example.com"),
        "api": served("shop/api:2.4.0", 3, "api.example.com"),
        "worker": replicas("shop/worker:2.4.0", 2),
        "db": with_standby(replicas("postgres:17", 1)),
    });
    [
        ("shop", shop),
        ("git", json!({ "gitea": with_standby(served("gitea:1.23", 1, "git.example.com")) })),
        ("docs", json!({ "web": served("nginx:1.27", 2, "docs.example.com") })),
    ]
}

/// Its relay stays down once it has ended.
pub(crate) fn mail() -> Value {
    let relay = probe(json!({ "image": "postfix:3.9", "restart": "no" }));
    let mut filter = replicas("rspamd:3.11", 2);
    filter["ports"] = json!(["11334:8080"]);
    json!({ "relay": relay, "filter": filter })
}

/// A service whose error from Docker contains [`MARKUP`].
pub(crate) fn hostile() -> Value {
    json!({ "app": probe(json!({ "entrypoint": [format!("/{MARKUP}")] })) })
}

/// Replicas that wait for a node, and so cost no containers.
pub(crate) fn batch(replicas: usize) -> Value {
    let placement = json!({ "constraints": ["node.labels.gpu == true"] });
    json!({ "render": probe(json!({ "deploy": { "replicas": replicas, "placement": placement } })) })
}

fn served(image: &str, count: usize, domain: &str) -> Value {
    let mut service = replicas(image, count);
    service["x-jaco"] = json!({ "routes": [{ "domain": domain, "port": 8080, "tls": "off" }] });
    service
}

fn replicas(image: &str, count: usize) -> Value {
    probe(json!({ "image": image, "deploy": { "replicas": count } }))
}
