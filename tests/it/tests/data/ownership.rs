//! One owner of a piece of data: renames, foreign containers, second deployments and hidden paths.

use anyhow::{Result, ensure};
use jaco_it::{Cluster, IMAGE, Node, Stack, probe, with_cluster};
use jaco_lab::until_true;
use serde_json::{Value, json};

#[test]
fn two_writers_never_meet() -> Result<()> {
    with_cluster("owner", 2, 2, |c| {
        a_renamed_service_waits_for_its_old_container(c)?;
        a_foreign_writer_is_named(c)?;
        a_second_deployment_asks_first(c.node(0))?;
        data_on_two_hosts_is_rejected(c.node(0), [c.node(0).name(), c.node(1).name()])
    })
}

fn run_foreign(node: &Node, name: &str, volume: &str) -> Result<()> {
    node.host().run_docker(&["run", "-d", "--network=none", "--name", name, "-v", volume, IMAGE])
}

fn mounting(volumes: &[&str]) -> Value {
    probe(json!({ "volumes": volumes }))
}

fn a_renamed_service_waits_for_its_old_container(c: &Cluster) -> Result<()> {
    let (node, holder) = (c.node(0), c.node(1));
    holder.host().run_script(
        "mkdir -p /root/pg; touch /root/pg/rows; ln -s /root/pg /srv/link; chmod 700 /root",
    )?;
    node.host().run_script("mkdir -p /root/pg /srv/link")?;
    let stubborn = json!({
        "volumes": ["/root/pg:/data"],
        "stop_grace_period": "10m",
        "environment": { "PROBE_SIGTERM": "ignore" },
    });
    let stack = node.deploy("shop", json!({ "services": { "db": probe(stubborn) } }))?;
    ensure!(c.nodes_running("shop", "db")? == [1]);
    ensure!(node.apply(&stack)?["changed"] == false);

    stack.write(json!({ "services": { "postgres": mounting(&["/srv/link/:/data"]) } }))?;
    let plan = node.ok(&["plan", &stack.path()])?;
    ensure!(plan["expected_downtime_seconds"].is_null(), "{plan}");
    node.ok(&["apply", "--detach", &stack.path()])?;
    let waiting = "container shop-db-0.g1 on";
    until_true("the wait is shown", std::time::Duration::from_secs(120), || {
        Ok(node.jaco(&["status", "shop"])?.stdout.contains(waiting))
    })?;
    let why = node.jaco(&["why", "shop-postgres-0"])?;
    ensure!(why.stdout.contains(waiting), "{}", why.stdout);
    let wait = node.jaco(&["wait", "shop", "--timeout", "1s"])?.exits(3)?;
    ensure!(wait.stderr.contains(waiting), "{}", wait.stderr);
    ensure!(c.nodes_running("shop", "postgres")?.is_empty());
    holder.host().run_docker(&["kill", "shop-db-0.g1"])?;
    node.ok(&["wait", "shop"])?;
    ensure!(c.nodes_running("shop", "postgres")? == [1]);
    Ok(())
}

fn a_foreign_writer_is_named(c: &Cluster) -> Result<()> {
    let (node, holder) = (c.node(0), c.node(1));
    holder.host().run_script("mkdir /srv/files; ln -s files /srv/alias")?;
    run_foreign(holder, "browser", "/srv:/srv")?;
    run_foreign(holder, "reader", "/srv/files:/data:ro")?;
    run_foreign(holder, "old-files", "/srv/alias:/data")?;
    run_foreign(holder, "old-db", "shopdata:/data")?;
    let device = json!({ "driver_opts": { "type": "none", "o": "bind", "device": "/srv/files" } });
    let volumes = json!({ "named": { "name": "shopdata" }, "bound": device });
    let project = |service: Value| json!({ "services": { "app": service }, "volumes": volumes });
    let stack = Stack::new("taken", json!({}))?;
    for (volume, by) in [
        ("named:/data", "old-db"),
        ("bound:/data", "old-files"),
        ("/srv/x/../files/:/data", "old-files"),
    ] {
        stack.write(project(mounting(&[volume])))?;
        let error = node.fails(1, &["apply", &stack.path()])?;
        ensure!(error["code"] == "in_use" && error["details"]["by"] == by, "{volume}: {error}");
        let plan = node.ok(&["plan", &stack.path()])?;
        ensure!(plan["warnings"].to_string().contains(by), "{volume}: {plan}");
    }
    holder.host().run_docker(&["stop", "old-files"])?;
    node.redeploy(&stack, project(mounting(&["/srv/files:/data"])))?;

    // A writer that runs beside the service stops neither an apply nor a replacement.
    holder.host().run_docker(&["start", "old-files"])?;
    let applied = node.apply(&stack)?;
    ensure!(applied["changed"] == false && applied["warnings"].to_string().contains("old-files"));
    node.ok(&["restart", "taken"])?;
    node.ok(&["restart", "--in-place", "taken"])?;

    let sharing = json!({ "volumes": ["named:/data"], "labels": { "jaco.io/share-data": "true" } });
    node.redeploy(&stack, project(probe(sharing))).map(drop)
}

fn a_second_deployment_asks_first(node: &Node) -> Result<()> {
    let stack =
        node.deploy("first", json!({ "services": { "db": mounting(&["./data:/data"]) } }))?;
    let second = ["apply", "--name", "second", &stack.path()];
    let error = node.fails(1, &second)?;
    ensure!(error["code"] == "in_use" && error["details"]["by"] == "first-db-0.g1", "{error}");
    let applied = node.ok(&[&["--yes"], &second[..]].concat())?;
    ensure!(applied["warnings"].to_string().contains("first-db-0.g1"), "{applied}");
    node.ok(&second).map(drop)
}

fn data_on_two_hosts_is_rejected(node: &Node, hosts: [&str; 2]) -> Result<()> {
    let on = |host: &str, volume: &str| {
        probe(json!({ "volumes": [volume], "x-jaco": { "placement": "hosts", "hosts": [host] } }))
    };
    let project =
        |services: Value| json!({ "services": services, "volumes": { "va": {}, "vb": {} } });
    let apart = json!({ "a": on(hosts[0], "va:/a"), "b": on(hosts[1], "vb:/b") });
    let stack = node.deploy("apart", project(apart))?;
    stack.write(project(json!({ "a": mounting(&["va:/a", "vb:/b"]) })))?;
    let error = node.fails(1, &["apply", &stack.path()])?;
    ensure!(hosts.iter().all(|host| error["message"].to_string().contains(host)), "{error}");
    Ok(())
}
