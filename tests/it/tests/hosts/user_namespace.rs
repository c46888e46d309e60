//! A cluster whose hosts are unprivileged containers, as Proxmox makes them by default.

use std::time::Duration;

use anyhow::{Result, ensure};
use jaco_it::{Node, Run, jaco_binary, list, probe, with_lab};
use jaco_lab::{LabOptions, until};
use serde_json::json;

const TIMEOUT: Duration = Duration::from_secs(90);

#[test]
fn a_site_with_a_backup_runs_in_a_user_namespace() -> Result<()> {
    let lab = LabOptions::new("unprivileged", 2).in_user_namespaces();
    with_lab(&jaco_binary()?, lab, 2, |c| {
        let (node, other) = (c.node(0), c.node(1));
        passes_its_check(node)?;
        Run::of(&mut other.bash("mkdir backups")?)?.exits(0)?;
        node.ok(&["volume", "target", "add", "nas", "dir://node-2/srv/backups"])?;
        let route = json!({ "domain": "shop.test", "port": 8080, "tls": "off" });
        let web = probe(json!({
            "volumes": ["data:/data"],
            "deploy": { "placement": node.placement() },
            "x-jaco": { "routes": [route], "backup": { "to": "nas" } },
        }));
        node.deploy("shop", json!({ "services": { "web": web }, "volumes": { "data": {} } }))?;

        // The requests to the other node cross the mesh.
        let request = |flags: &str| {
            let url = "http://127.0.0.1/file?path=/data/order";
            let script = format!("curl -fsS --noproxy '*' -H 'Host: shop.test' {flags} '{url}'");
            until("an answer", TIMEOUT, || Ok(Run::of(&mut other.bash(&script)?)?.exits(0).ok()))
        };
        request("--data first")?;
        node.ok(&["volume", "backup", "shop/web"])?;
        request("--data second")?;
        node.ok(&["--yes", "volume", "restore", "shop/web"])?;
        let restored = request("")?.stdout;
        ensure!(restored == "first", "{restored}");
        names_work_and_isolate(node, other)
    })
}

/// Such a node tells a connection to a slot address by other rules than the usual ones.
fn names_work_and_isolate(node: &Node, other: &Node) -> Result<()> {
    let on = |node: &Node| probe(json!({ "deploy": { "placement": node.placement() } }));
    let services = json!({ "app": on(node), "near": on(node), "far": on(other) });
    node.deploy("blog", json!({ "services": services }))?;
    let app = node.container("blog", "app")?.id;
    let mut stranger = vec!["client".to_owned(), "try".to_owned()];
    for name in ["near", "far"] {
        let url = format!("http://{name}:8080/");
        until(name, TIMEOUT, || Ok(node.exec(&app, &["client", "get", &url])?.exits(0).ok()))?;
        let address = node.exec(&app, &["client", "resolve", name])?.exits(0)?.stdout;
        stranger.push(format!("tcp:{}:8080", address.trim()));
    }
    let stranger = Vec::from_iter(stranger.iter().map(String::as_str));
    let tried = node.exec(&node.container("shop", "web")?.id, &stranger)?.stdout;
    ensure!(tried.lines().filter(|line| line.starts_with("no ")).count() == 2, "{tried}");
    Ok(())
}

fn passes_its_check(node: &Node) -> Result<()> {
    let docker_host = format!("docker_host={}", node.host().docker_host());
    let data_dir = "data_dir=/srv/jaco";
    let report = node.json(&["node", "check", "--set", &docker_host, "--set", data_dir])?.json()?;
    for id in ["nftables", "container", "mount", "pause", "signal", "memory", "user_namespace"] {
        let check = list(&report["checks"])?.iter().find(|check| check["id"] == id);
        ensure!(check.is_some_and(|check| check["result"] == "ok"), "{id}: {report:#}");
    }
    Ok(())
}
