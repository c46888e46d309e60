//! A deployment that has every kind of content, and the check that its containers have it.

use std::fs;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::Cluster;
use crate::cluster::node::Node;
use crate::deploy::image_builds::build;
use crate::deploy::stack::Stack;

/// The files of a container of `web`, and their contents.
pub const FILES: [(&str, &str); 5] = [
    ("/www/index.html", "a project's directory"),
    ("/etc/web.conf", "a project's file"),
    ("/motd", "an inline config"),
    ("/run/secrets/password", "a project's secret"),
    ("/run/secrets/token", "a secret of the cluster"),
];

/// Gives the service `web` an image that only the first node has, and [`FILES`]. The cluster also gets
/// the config `banner`.
pub fn add_content(c: &Cluster, stack: &Stack, compose: &mut Value) -> Result<()> {
    let directory = stack.dir();
    build(c, 0, "shop-web:1", "one")?;
    fs::create_dir(directory.join("site"))?;
    for (file, index) in [("site/index.html", 0), ("web.conf", 1), ("password", 3), ("token", 4)] {
        fs::write(directory.join(file), FILES[index].1)?;
    }
    let token = directory.join("token").display().to_string();
    c.node(1).ok(&["secret", "create", "token", &token])?;
    c.node(1).ok(&["config", "create", "banner", &token])?;
    let web = &mut compose["services"]["web"];
    web["image"] = json!("shop-web:1");
    web["volumes"] = json!(["./site:/www:ro", "./web.conf:/etc/web.conf"]);
    web["configs"] = json!(["motd"]);
    web["secrets"] = json!(["password", "token"]);
    compose["configs"] = json!({ "motd": { "content": FILES[2].1 } });
    compose["secrets"] =
        json!({ "password": { "file": "password" }, "token": { "external": true } });
    Ok(())
}

/// Checks the config `banner`, and the files of each container of `shop/web` on a node. Returns the
/// number of these containers.
pub fn check_content(node: &Node) -> Result<usize> {
    let banner = node.jaco(&["config", "cat", "banner"])?.exits(0)?.stdout;
    ensure!(banner == FILES[4].1, "{}: {banner}", node.name());
    let mut containers = node.containers("shop")?;
    containers.retain(|container| container.service == "web");
    for web in &containers {
        let pid = node.engine().inspect(&web.id)?["State"]["Pid"].take();
        for (file, expected) in FILES {
            let found = fs::read_to_string(format!("/proc/{pid}/root{file}"))?;
            ensure!(found == expected, "{file} of {}: {found}", web.replica);
        }
    }
    Ok(containers.len())
}
