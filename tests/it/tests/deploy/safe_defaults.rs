//! A compose file without further keys loses no data and opens no door in ordinary use.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{IMAGE, Node, probe, with_cluster, with_node};
use jaco_lab::until;
use serde_json::json;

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
        ensure!(image_of_db(node)? == first, "an edited variable has updated the database");
        node.ok(&["apply", "--pull", "always", &stack.path()])?;
        ensure!(image_of_db(node)? == second, "--pull always has kept the old image");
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

/// Returns the image of the database, once the predecessor of its container has drained.
fn image_of_db(node: &Node) -> Result<String> {
    let container = until("a single container", TIMEOUT, || Ok(node.container("shop", "db").ok()))?;
    let inspected = node.engine().inspect(&container.id)?;
    Ok(inspected["Image"].as_str().context("no image")?.to_owned())
}

/// No CA can be reached from a lab.
#[test]
fn no_password_is_asked_for_before_the_first_certificate() -> Result<()> {
    with_node("pending-password", |node| {
        let password = json!({ "users": { "ann": "{SHA}qUqP5cyxm6YcTAhz05Hph5gvu9M=" } });
        let route = json!({ "domain": DOMAIN, "port": 8080, "basic_auth": password });
        let web = probe(json!({ "x-jaco": { "routes": [route] } }));
        node.deploy("shop", json!({ "services": { "web": web } }))?;
        let status = node.status_over_http(DOMAIN)?;
        ensure!(status == "503", "a visitor over plain HTTP gets {status}");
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
