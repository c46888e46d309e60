//! A compose file without further keys loses no data and opens no door in ordinary use.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{IMAGE, Node, probe, with_cluster, with_node};
use jaco_lab::{output, until};
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_secs(30);

const DOMAIN: &str = "wiki.example.com";

#[test]
fn a_database_keeps_its_image_when_its_tag_moves() -> Result<()> {
    with_node("kept-database", |node| {
        let compose = |zone: &str| {
            let db = probe(json!({ "image": "mariadb:11", "environment": { "TZ": zone } }));
            json!({ "services": { "db": db } })
        };
        let first = move_tag(node, "mariadb:11", 1)?;
        let stack = node.deploy("shop", compose("UTC"))?;
        let second = move_tag(node, "mariadb:11", 2)?;

        node.redeploy(&stack, compose("Europe/Berlin"))?;
        ensure!(image_of(node, "db")? == first, "an edited variable has updated the database");
        node.ok(&["apply", "--pull", "always", &stack.path()])?;
        ensure!(image_of(node, "db")? == second, "--pull always has kept the old image");
        Ok(())
    })
}

#[test]
fn an_image_that_was_rolled_back_waits_for_pull_always() -> Result<()> {
    with_node("rejected-image", |node| {
        let compose = json!({ "services": { "web": probe(json!({ "image": "site:latest" })) } });
        let first = move_tag(node, "site:latest", 1)?;
        let stack = node.deploy("shop", compose)?;
        let second = move_tag(node, "site:latest", 2)?;
        node.apply(&stack)?;
        node.ok(&["rollback", "shop"])?;

        node.apply(&stack)?;
        ensure!(image_of(node, "web")? == first, "a plain apply has brought the image back");
        node.ok(&["apply", "--pull", "always", &stack.path()])?;
        ensure!(image_of(node, "web")? == second, "--pull always has kept the old image");
        Ok(())
    })
}

/// Points a tag at a new image that works like the probe, and returns the id of that image.
fn move_tag(node: &Node, tag: &str, version: u32) -> Result<String> {
    let host = node.host();
    let container = host.docker_output(&["create", IMAGE])?;
    let label = format!("LABEL version={version}");
    let id = host.docker_output(&["commit", "--change", &label, container.trim(), tag])?;
    host.run_docker(&["rm", container.trim()])?;
    Ok(id.trim().to_owned())
}

fn image_of(node: &Node, service: &str) -> Result<String> {
    Ok(only_container(node, service)?["Image"].as_str().context("no image")?.to_owned())
}

/// Inspects the container of a service, once its predecessor has drained.
fn only_container(node: &Node, service: &str) -> Result<Value> {
    let container =
        until("a single container", TIMEOUT, || Ok(node.container("shop", service).ok()))?;
    node.engine().inspect(&container.id)
}

#[test]
fn the_rollback_of_a_failed_update_keeps_its_password() -> Result<()> {
    with_node("kept-password", |node| {
        let mut route = json!({ "domain": DOMAIN, "port": 8080, "tls": "off" });
        let stack = node.deploy("shop", site(&route))?;
        route["basic_auth"] = password();
        let mut crashing = site(&route);
        crashing["services"]["web"]["command"] = json!(["job", "1", "1"]);
        stack.write(crashing)?;
        node.jaco(&["apply", &stack.path()])?.exits(4)?;
        let status = node.status_over_http(DOMAIN)?;
        ensure!(status == "401", "a visitor without a password gets {status}");
        Ok(())
    })
}

/// No CA can be reached from a lab.
#[test]
fn no_password_is_asked_for_before_the_first_certificate() -> Result<()> {
    with_node("pending-password", |node| {
        node.deploy(
            "shop",
            site(&json!({ "domain": DOMAIN, "port": 8080, "basic_auth": password() })),
        )?;
        let status = node.status_over_http(DOMAIN)?;
        ensure!(status == "503", "a visitor over plain HTTP gets {status}");
        Ok(())
    })
}

fn site(route: &Value) -> Value {
    json!({ "services": { "web": probe(json!({ "x-jaco": { "routes": [route] } })) } })
}

fn password() -> Value {
    json!({ "users": { "ann": "{SHA}qUqP5cyxm6YcTAhz05Hph5gvu9M=" } })
}

#[test]
fn a_rotated_secret_outlasts_the_rollback_of_an_earlier_change() -> Result<()> {
    with_node("kept-rotation", |node| {
        let compose = |version: &str| {
            let web = probe(json!({ "secrets": ["token"], "environment": { "VERSION": version } }));
            json!({ "services": { "web": web }, "secrets": { "token": { "external": true } } })
        };
        output(&mut node.bash(r#"printf leaked | "$JACO" secret create token -"#)?)?;
        let stack = node.deploy("shop", compose("1"))?;
        node.redeploy(&stack, compose("2"))?;
        output(&mut node.bash(r#"printf fresh | "$JACO" secret rotate token -"#)?)?;

        node.ok(&["--yes", "rollback", "shop", "--to", "1"])?;
        let process = &only_container(node, "web")?["State"]["Pid"];
        let value = fs::read_to_string(format!("/proc/{process}/root/run/secrets/token"))?;
        ensure!(value == "fresh", "the secret is `{value}` again");
        Ok(())
    })
}

#[test]
fn the_replicas_of_a_new_service_share_its_volume() -> Result<()> {
    with_cluster("shared-uploads", 2, 2, |c| {
        let web = probe(json!({ "volumes": ["uploads:/data"], "deploy": { "replicas": 2 } }));
        c.node(0)
            .deploy("shop", json!({ "services": { "web": web }, "volumes": { "uploads": {} } }))?;
        let nodes = c.nodes_running("shop", "web")?;
        ensure!(nodes.len() == 2 && nodes[0] == nodes[1], "the replicas run on {nodes:?}");
        Ok(())
    })
}
