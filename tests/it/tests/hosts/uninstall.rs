//! `jaco uninstall --purge` removes one host while the deployments keep running on the others.
//!
//! The command changes system users and files, so it runs with private copies of `/etc` and `/run`.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Node, Run, jaco_binary, list, probe, with_cluster};
use jaco_lab::until_true;
use serde_json::{Value, json};

/// Timeout for a rescheduled replica to serve.
const TIMEOUT: Duration = Duration::from_mins(1);

/// Runs a command with a copy of `/etc` that holds a fake installation, and a `/run` that holds
/// only the labs.
const PRIVATE: &str = r#"
own=$1; shift
if ! [ -d "$own" ]; then
    mkdir -p "$own/run/jaco-lab" "$own/run/jaco" "$own/bin"
    cp -a /etc "$own/etc"
    mkdir -p "$own/etc/jaco"
    touch "$own/etc/jaco/jacod.yaml" "$own/bin/jaco" "$own/bin/jacod"
    sed -i '/^jaco:/d' "$own"/etc/{passwd,shadow,group,gshadow}
    echo 'jaco:x:64991:64991::/var/lib/jaco:/usr/sbin/nologin' >> "$own/etc/passwd"
    echo 'jaco:x:64991:' >> "$own/etc/group"
fi
mount --rbind /run/jaco-lab "$own/run/jaco-lab"
mount --rbind "$own/run" /run
mount --bind "$own/etc" /etc
exec "$@"
"#;

fn private_root(node: &Node) -> PathBuf {
    node.host().data_dir().join("own")
}

/// Runs `jaco uninstall -o json` on a host.
fn uninstall(node: &Node, flags: &[&str]) -> Result<Run> {
    let own = private_root(node);
    let mut command = node.host().command("unshare");
    command.args(["--mount", "--propagation", "private", "bash", "-ec", PRIVATE, "bash"]);
    command.arg(&own).arg(jaco_binary()?).args(["-o", "json", "uninstall", "--no-systemd"]);
    command.arg("--prefix").arg(own.join("bin")).args(flags);
    command.env("JACO_SOCKET", node.socket()).env("JACO_DATA_DIR", node.daemon_dir());
    let engine = node.host().docker_socket();
    command.env("JACO_DOCKER_HOST", format!("unix://{}", engine.display()));
    Run::of(&mut command)
}

fn names(rows: &Value, key: &str) -> Result<Vec<String>> {
    let names = list(rows)?.iter().filter_map(|row| row[key].as_str().map(str::to_owned));
    Ok(names.collect())
}

fn volumes(node: &Node) -> Result<Vec<String>> {
    match node.engine().get("/volumes")?["Volumes"].clone() {
        Value::Null => Ok(Vec::new()),
        volumes => names(&volumes, "Name"),
    }
}

/// Leaves the network of a daemon that has ended in the middle of a trial start. It may really have.
fn leave_a_trial(node: &Node) -> Result<()> {
    match node.host().run_docker(&["network", "create", "jaco-trial"]) {
        Err(error) if format!("{error:#}").contains("already exists") => Ok(()),
        outcome => outcome,
    }
}

/// Checks that nothing of JACO is left except volumes.
fn is_clean(node: &Node) -> Result<()> {
    node.wait_until_no_proxy_runs()?;
    let containers = node.engine().containers()?;
    ensure!(containers.is_empty(), "{} still has {containers:#?}", node.name());
    let networks = names(&node.engine().get("/networks")?, "Name")?;
    let own = ["bridge", "host", "none"];
    ensure!(networks.iter().all(|name| own.contains(&name.as_str())), "{networks:?}");
    let root = private_root(node);
    for gone in [node.daemon_dir(), root.join("etc/jaco"), root.join("bin/jaco")] {
        ensure!(!gone.try_exists()?, "{} is still there", gone.display());
    }
    let users = std::fs::read_to_string(root.join("etc/passwd"))?;
    ensure!(!users.contains("\njaco:"), "the user is still there");
    Ok(())
}

/// Waits until the port answers through each of these nodes and the store runs.
fn serves(c: &Cluster, through: &[usize]) -> Result<()> {
    for node in through.iter().map(|node| c.node(*node)) {
        until_true(&format!("the port at {}", node.name()), TIMEOUT, || {
            Ok(node.dial("tcp", "127.0.0.1:9101")?.code == Some(0))
        })?;
        node.ok(&["wait", "shop", "--timeout", "60s"])?;
    }
    Ok(())
}

fn holder(c: &Cluster, through: usize) -> Result<usize> {
    let volumes = c.node(through).ok(&["get", "volumes"])?;
    let host = volumes[0]["host"].as_str().context("no volume")?;
    let found = c.nodes().iter().position(|node| node.name() == host);
    found.with_context(|| format!("{volumes:#}"))
}

#[test]
fn a_purge_leaves_the_deployments_to_the_other_hosts() -> Result<()> {
    with_cluster("purge", 3, 3, |c| {
        let web = json!({ "environment": { "PROBE_TCP_PORT": "9001" }, "ports": ["9101:9001"],
            "deploy": { "replicas": 2 } });
        let store = json!({ "volumes": ["data:/data"] });
        let services = json!({ "web": probe(web), "store": probe(store) });
        c.node(0).deploy("shop", json!({ "services": services, "volumes": { "data": {} } }))?;
        serves(c, &[0, 1, 2])?;

        let first = holder(c, 0)?;
        let stays: Vec<usize> = (0..3).filter(|node| *node != first).collect();
        // Without `--force`, data that exists only on this host blocks the purge.
        let error = uninstall(c.node(first), &["--purge", "--yes"])?.exits(1)?.error()?;
        ensure!(error["code"] == "in_use" && error["details"]["by"] == "shop-store-0", "{error:#}");
        uninstall(c.node(first), &["--force", "--purge", "--volumes", "--yes"])?.exits(0)?;
        let left = c.node(stays[0]).ok(&["get", "deployments"])?;
        ensure!(names(&left, "name")? == ["shop"], "the others have {left:#}");
        // The store is not rescheduled until its volume is explicitly removed.
        let lost = c.node(first).name();
        c.node(stays[0]).ok(&["volume", "rm", "jaco_shop_data", "--node", lost, "--yes"])?;
        serves(c, &stays)?;
        c.healthy(&stays)?;
        is_clean(c.node(first))?;
        ensure!(volumes(c.node(first))?.is_empty(), "{:?}", volumes(c.node(first)));

        // The store has a new volume. Purge its host last.
        let last = holder(c, stays[0])?;
        let second = if last == stays[0] { stays[1] } else { stays[0] };
        uninstall(c.node(second), &["--purge", "--yes"])?.exits(0)?;
        serves(c, &[last])?;
        is_clean(c.node(second))?;

        let error = uninstall(c.node(last), &["--purge", "--yes"])?.exits(1)?.error()?;
        let hint = error["details"]["hint"].as_str().unwrap_or_default();
        ensure!(error["code"] == "in_use" && hint.contains("shop"), "{error:#}");
        uninstall(c.node(last), &["--force", "--purge", "--yes"])?.exits(0)?;
        // There is no systemd to stop the daemon, which would keep writing files.
        c.node_mut(last).daemon().stop()?;
        leave_a_trial(c.node(last))?;
        uninstall(c.node(last), &["--force", "--purge", "--yes"])?.exits(0)?;
        is_clean(c.node(last))?;
        ensure!(volumes(c.node(last))?.len() == 1, "{:?}", volumes(c.node(last)));
        Ok(())
    })
}

#[test]
fn a_host_that_cannot_leave_is_cleaned_by_force_alone() -> Result<()> {
    with_cluster("purge-alone", 2, 2, |c| {
        let web = probe(json!({ "deploy": { "replicas": 2 } }));
        c.node(0).deploy("shop", json!({ "services": { "web": web } }))?;
        // Node 0 is the only voter.
        c.node_mut(0).daemon().stop()?;
        let error = uninstall(c.node(0), &["--purge", "--yes"])?.exits(1)?.error()?;
        ensure!(error["code"] == "in_use", "{error:#}");
        ensure!(c.node(0).engine().containers()?.len() == 1, "a refused purge removed something");
        let purged = uninstall(c.node(0), &["--force", "--purge", "--yes"])?.exits(0)?;
        ensure!(purged.stderr.contains("jaco node remove --force node-1"), "{}", purged.stderr);
        is_clean(c.node(0))?;
        uninstall(c.node(0), &["--purge", "--yes"])?.exits(0)?;

        let error = uninstall(c.node(1), &["--force", "--purge", "--yes"])?.exits(1)?.error()?;
        ensure!(error["details"]["hint"].to_string().contains("stop it"), "{error:#}");
        c.node_mut(1).daemon().stop()?;
        uninstall(c.node(1), &["--force", "--purge", "--yes"])?.exits(0)?;
        is_clean(c.node(1))
    })
}
