//! A write that is sent again with the same idempotency key gets the same response, on any node.

use anyhow::{Context, Result, ensure};
use jaco_it::http::{Request, call};
use jaco_it::{Cluster, IMAGE, probe, with_cluster};
use jaco_lab::until_true;
use serde_json::{Value, json};
use std::time::Duration;

/// Method, path and body.
type Write = (&'static str, &'static str, Value);

#[test]
fn every_write_answers_its_retry_like_the_first_attempt() -> Result<()> {
    with_cluster("retries", 2, 2, |c| {
        let writes = writes(c)?;
        let mut first = Vec::new();
        for (key, write) in (1..).zip(&writes) {
            let response = send(c, 0, key, write)?;
            ensure!(response.0 < 300, "{write:?}: {response:?}");
            let again = send(c, 1, key, write)?;
            ensure!(again == response, "at once: {write:?}: {again:?} after {response:?}");
            if is_revision(write) {
                c.node(1).ok(&["wait", "shop"])?;
                has_state(c, key, write, "active")?;
            }
            first.push(response);
        }
        until_true("the end of the deployment", Duration::from_secs(90), || {
            Ok(c.node(1).api().get("/v1/deployments")? == json!([]))
        })?;
        // By now, later writes have undone most of the earlier ones.
        let audit = c.node(1).ok(&["audit", "--identity", "local"])?;
        for ((key, write), first) in (1..).zip(&writes).zip(&first) {
            let again = send(c, 1, key, write)?;
            ensure!(again == *first, "later: {write:?}: {again:?} after {first:?}");
            if is_revision(write) {
                has_state(c, key, write, "deleted")?;
            }
        }
        ensure!(c.node(1).ok(&["audit", "--identity", "local"])? == audit, "a retry had an effect");
        let other = ("POST", "/v1/deployments/shop/scale", json!({ "services": { "web": 3 } }));
        for key in 1..=writes.len() as u128 {
            let (_, body) = send(c, 0, key, &other)?;
            ensure!(body["error"]["code"] == "request_id_conflict", "{key}: {body}");
        }
        only_its_daemon_repeats_a_join_token(c)
    })
}

/// The secret depends on a key in that daemon's memory, so that a removed host cannot derive it.
fn only_its_daemon_repeats_a_join_token(c: &Cluster) -> Result<()> {
    let (key, write) = (1_000, ("POST", "/v1/nodes/join-tokens", json!({})));
    let first = send(c, 0, key, &write)?;
    ensure!(first.0 == 200 && send(c, 0, key, &write)? == first, "{first:?}");
    let (_, other) = send(c, 1, key, &write)?;
    ensure!(other["error"]["code"] == "conflict", "{other}");
    Ok(())
}

fn writes(c: &Cluster) -> Result<Vec<Write>> {
    let apply = |mark: &str| {
        let compose =
            json!({ "services": { "web": probe(json!({ "environment": { "M": mark } })) } });
        json!({ "documents": { "name": "shop", "compose": compose.to_string() } })
    };
    let login = json!({ "registry": "registry.test", "username": "ann", "secret": "hush" });
    // A node that has not applied the first attempt yet looks for the image itself.
    c.nodes().iter().try_for_each(|node| node.host().run_docker(&["tag", IMAGE, "pushed:1"]))?;
    Ok(vec![
        ("POST", "/v1/deployments", apply("one")),
        ("POST", "/v1/deployments", apply("two")),
        ("POST", "/v1/deployments/shop/scale", json!({ "services": { "web": 2 } })),
        ("POST", "/v1/deployments/shop/rollback", json!({})),
        ("POST", "/v1/restart", json!({ "target": "shop" })),
        ("POST", "/v1/secrets/token", json!({ "content": upload(c, "one")? })),
        ("POST", "/v1/secrets/token/rotate", json!({ "content": upload(c, "two")? })),
        ("DELETE", "/v1/secrets/token", json!({})),
        ("POST", "/v1/cluster/networks", json!({ "name": "proxy" })),
        ("DELETE", "/v1/cluster/networks/proxy", json!({})),
        ("POST", "/v1/cluster/settings", json!({ "set": { "history_limit": "7" } })),
        ("POST", "/v1/cluster/settings", json!({ "set": { "history_limit": "8" } })),
        ("POST", "/v1/registries?no_verify=true", login),
        ("POST", "/v1/registries/logout", json!({ "registry": "registry.test" })),
        ("POST", "/v1/images", json!({ "engine": { "reference": "pushed:1" } })),
        ("DELETE", "/v1/images/pushed:1", json!({})),
        ("POST", "/v1/nodes/node-2/cordon", json!({})),
        ("POST", "/v1/nodes/node-2/uncordon", json!({})),
        ("DELETE", "/v1/deployments/shop?volumes=true", json!({})),
        ("POST", "/v1/images/prune", json!({})),
    ])
}

fn upload(c: &Cluster, value: &str) -> Result<Value> {
    let post = |path, body: &str| {
        let response =
            call(&c.node(0).socket(), Request { method: "POST", path, key: None, body })?;
        response.body.get("id").cloned().with_context(|| format!("{response:?}"))
    };
    post("/v1/content", &json!({ "chunks": [post("/v1/content/chunks", value)?] }).to_string())
}

/// Returns true for an apply or a rollback, whose response also has current values.
fn is_revision((method, path, _): &Write) -> bool {
    *method == "POST" && (*path == "/v1/deployments" || path.ends_with("/rollback"))
}

/// Checks that the response to a retry has the deployment's current state.
fn has_state(c: &Cluster, key: u128, write: &Write, state: &str) -> Result<()> {
    let (_, body) = send_whole(c, 1, key, write)?;
    ensure!(body["state"] == state && body["status"] == state, "not {state}: {body:#}");
    Ok(())
}

/// Returns the status and the body, without the fields that the manual calls current.
fn send(c: &Cluster, node: usize, key: u128, write: &Write) -> Result<(u16, Value)> {
    let (status, mut body) = send_whole(c, node, key, write)?;
    if is_revision(write)
        && let Some(fields) = body.as_object_mut()
    {
        for name in ["state", "status", "overrides", "duration_seconds"] {
            fields.remove(name);
        }
    }
    Ok((status, body))
}

fn send_whole(c: &Cluster, node: usize, key: u128, write: &Write) -> Result<(u16, Value)> {
    let (method, path, body) = write;
    let request = Request { method, path, key: Some(key), body: &body.to_string() };
    let response = call(&c.node(node).socket(), request)?;
    Ok((response.status, response.body))
}
