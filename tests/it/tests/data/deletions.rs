//! Data outlives the loss of a seal key, the deletion of a deployment and the removal of its host.

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, IMAGE, Node, Run, Stack, probe, with_cluster};
use jaco_lab::until_true;
use serde_json::{Value, json};
use std::fs;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(90);

#[test]
fn data_is_given_up_only_on_request() -> Result<()> {
    with_cluster("keeping", 2, 1, |c| {
        a_lost_seal_key(c.node_mut(0))?;
        a_rotated_secret(c.node(0))?;
        adopted_volumes(c.node(0))?;
        c.join(1, 0)?;
        a_host_that_returns(c)
    })
}

#[test]
fn a_database_without_volumes_outlasts_its_deletion() -> Result<()> {
    with_cluster("down", 1, 1, |c| {
        c.lab().import_postgres()?;
        let node = c.node(0);
        store(node, &["secret", "create", "password", "--deployment", "shop"], "hush")?;
        let db = probe(json!({
            "image": "postgres:15",
            "environment": { "POSTGRES_PASSWORD_FILE": "/run/secrets/password" },
            "secrets": ["password"],
        }));
        let secrets = json!({ "password": { "external": true } });
        let stack = node.deploy("shop", json!({ "services": { "db": db }, "secrets": secrets }))?;
        // The server that creates the database does not listen on TCP.
        let runs = |statement: &str| {
            let script =
                r#"PGPASSWORD=$(cat /run/secrets/password) psql -h 127.0.0.1 -U postgres -c "$0""#;
            until_true(statement, TIMEOUT, || {
                Ok(node.jaco(&["exec", "shop/db", "sh", "-c", script, statement])?.code == Some(0))
            })
        };
        runs("CREATE TABLE orders ()")?;

        let run = node.jaco(&["down", "shop"])?.exits(0)?;
        ensure!(run.stderr.contains("notice: JACO keeps secret password"), "{run:?}");
        ensure!(names(&node.ok(&["volume", "ls"])?, |_| true) == ["jaco_shop-db-0_*"]);
        node.apply(&stack)?;
        runs("TABLE orders")?;

        node.ok(&["down", "shop"])?;
        node.ok(&["down", "shop", "--purge", "--yes"])?;
        ensure!(node.ok(&["secret", "ls"])? == json!([]));
        until_true("the anonymous volume to go", TIMEOUT, || {
            Ok(!node.engine().get("/volumes")?.to_string().contains("jaco_shop-db"))
        })
    })
}

fn store(node: &Node, verb: &[&str], value: &str) -> Result<()> {
    Run::of(node.command(verb).args(["--from-env", "VALUE"]).env("VALUE", value))?
        .exits(0)
        .map(drop)
}

fn a_lost_seal_key(node: &mut Node) -> Result<()> {
    store(node, &["config", "create", "motd"], "hello")?;
    let path = node.daemon_dir().join("keys/seal.key");
    let away = path.with_extension("away");
    let start_without_key = |node: &mut Node| {
        node.daemon().kill()?;
        fs::rename(&path, &away)?;
        node.daemon().start_again()?;
        node.wait_until_ready()
    };
    start_without_key(node)?;
    let error = node.fails(1, &["config", "cat", "motd"])?;
    ensure!(error.to_string().contains("keys/seal.key is missing"), "{error}");
    ensure!(node.jaco(&["doctor"])?.exits(1)?.stdout.contains("seal.key"));
    fs::rename(&away, &path)?;
    ensure!(node.jaco(&["config", "cat", "motd"])?.exits(0)?.stdout == "hello");
    ensure!(node.fails(1, &["cluster", "reset-keys", "--yes"])?["code"] == "in_use");

    let (target, password) = (node.host().data_dir().join("target"), path.with_extension("txt"));
    fs::create_dir(&target)?;
    let url = format!("dir://{}{}", node.name(), target.display());
    let add = ["volume", "target", "add", "offsite", &url];
    fs::write(&password, node.ok(&add)?["password"].as_str().context("no password")?)?;

    start_without_key(node)?;
    ensure!(node.jaco(&["cluster", "reset-keys"])?.exits(2)?.stderr.contains("config motd"));
    let lost = json!(["config motd", "password of backup target offsite"]);
    ensure!(node.ok(&["cluster", "reset-keys", "--yes"])?["lost"] == lost);
    let list = ["volume", "backups", "shop/db", "--target", "offsite"];
    for command in [list, add] {
        let error = node.fails(1, &command)?;
        ensure!(error.to_string().contains("--password-file"), "{error}");
    }
    node.ok(&[&add[..], &["--password-file", &password.display().to_string()]].concat())?;
    node.ok(&list)?;
    store(node, &["config", "create", "motd"], "again")
}

fn a_rotated_secret(node: &Node) -> Result<()> {
    store(node, &["secret", "create", "token"], "one")?;
    let mut compose = json!({
        "services": { "web": probe(json!({ "secrets": ["token"], "configs": ["pgpass"] })) },
        "secrets": { "token": { "external": true } },
        "configs": { "pgpass": { "content": "db:5432:*:app:hush" } },
    });
    let stack = node.deploy("web", compose.clone())?;
    ensure!(!node.ok(&["get", "deployment", "web"])?.to_string().contains("hush"));
    let comes_to_use = |version: u32| {
        until_true("one version in use", TIMEOUT, || {
            let listed = node.api().get("/v1/secrets")?;
            Ok(listed[0]["versions_in_use"]["web"] == json!([version]))
        })
    };

    store(node, &["secret", "rotate", "token"], "two")?;
    let run = node.jaco(&["rollback", "web"])?.exits(0)?;
    ensure!(run.stderr.contains("secret token in version 1 instead of 2"), "{run:?}");
    comes_to_use(1)?;
    compose["services"]["web"]["entrypoint"] = json!(["/missing"]);
    stack.write(compose)?;
    let run = node.jaco(&["apply", &stack.path()])?.exits(4)?;
    ensure!(run.stderr.contains("restores secret token in version 1 instead of 2"), "{run:?}");
    store(node, &["secret", "rotate", "token", "--revoke"], "three")?;
    ensure!(node.ok(&["rollback", "web", "--to", "1"])?["warnings"] == json!([]));
    comes_to_use(3)?;

    let user = node.ok(&["audit", "--type", "apply"])?[0]["payload"]["os_user"].clone();
    let history = node.ok(&["history", "web"])?;
    ensure!(user.is_string() && history[0]["os_user"] == user, "{history}");
    node.ok(&["delete", "web"]).map(drop)
}

fn adopted_volumes(node: &Node) -> Result<()> {
    node.host().run_docker(&["volume", "create", "prod_db"])?;
    let db = probe(json!({ "volumes": ["db:/db", "cache:/cache"] }));
    let stack = Stack::new(
        "shop",
        json!({ "services": { "db": db }, "volumes": { "db": {}, "cache": {} } }),
    )?;
    let error = node.fails(1, &["apply", &stack.path(), "--adopt-volumes"])?;
    ensure!(error.to_string().contains("prod_db on node-1"), "{error}");
    for _ in 0..2 {
        node.ok(&["apply", &stack.path(), "--name", "prod", "--adopt-volumes"])?;
    }
    let run = node.jaco(&["delete", "prod", "--purge", "--yes"])?.exits(0)?;
    ensure!(run.stdout.contains("Kept adopted volume prod_db on node-1"), "{run:?}");
    until_true("only the adopted volume", TIMEOUT, || {
        Ok(names(&node.api().get("/v1/volumes")?, |_| true) == ["prod_db"])
    })?;
    ensure!(node.ok(&["volume", "rm", "prod_db", "--yes"])?["data_kept"] == true);
    node.host().run_docker(&["volume", "inspect", "prod_db"])
}

fn a_host_that_returns(c: &mut Cluster) -> Result<()> {
    c.node(1).host().run_docker(&["volume", "create", "home_old"])?;
    let uploads = c.node(1).host().path("/srv/uploads");
    fs::create_dir_all(&uploads)?;
    fs::write(uploads.join("file"), "upload")?;
    let mounts = |volumes: Value| probe(json!({ "volumes": volumes }));
    let mut each = mounts(json!(["each:/data"]));
    each["deploy"]["replicas"] = json!(2);
    for node in c.nodes() {
        node.host().run_docker(&["tag", IMAGE, "mariadb:11"])?;
    }
    let services = json!({
        "db": probe(json!({ "image": "mariadb:11", "volumes": ["/var/lib/mysql"] })),
        "named": mounts(json!(["named:/data", "/anonymous"])),
        "adopted": mounts(json!(["old:/data"])),
        "each": each,
        "path": mounts(json!(["/srv/uploads:/data"])),
        "moved": mounts(json!(["moved:/data"])),
        "wiped": mounts(json!(["wiped:/data"])),
    });
    let volumes = json!({
        "named": {}, "old": {}, "moved": {}, "wiped": {},
        "each": { "x-jaco": { "per_replica": true } },
    });
    let stack = Stack::new("home", json!({ "services": services, "volumes": volumes }))?;
    c.node(0).ok(&["node", "cordon", "node-1"])?;
    c.node(0).ok(&["apply", &stack.path(), "--adopt-volumes"])?;
    c.node(0).ok(&["node", "uncordon", "node-1"])?;
    let before = anonymous_volumes(c.node(1))?;

    c.node(0).ok(&["node", "remove", "node-2", "--force", "--yes"])?;
    c.node_mut(1).restart_after_removal()?;
    let row =
        c.node(0).replica_until("home-path-0", TIMEOUT, |row| row["code"] == "volume_waiting")?;
    ensure!(row.to_string().contains("jaco volume adopt /srv/uploads"), "{row}");
    c.node(0).replica_until("home-db-0", TIMEOUT, |row| row["code"] == "volume_waiting")?;
    c.node(1).host().run_docker(&["volume", "rm", "jaco_home_moved", "jaco_home_wiped"])?;
    c.join(1, 0)?;
    for (service, nodes) in
        [("named", &[1][..]), ("db", &[1]), ("adopted", &[1]), ("each", &[1, 1]), ("path", &[1])]
    {
        until_true(service, TIMEOUT, || Ok(c.nodes_running("home", service)? == nodes))?;
    }
    ensure!(anonymous_volumes(c.node(1))? == before, "an anonymous volume was made anew");
    let lost = c.node(0).ok(&["volume", "ls"])?;
    ensure!(
        names(&lost, |volume| volume["lost"] == true) == ["jaco_home_moved", "jaco_home_wiped"],
        "{lost}"
    );
    ensure!(lost[1]["in_use_by"] == json!(["home-each-0.g2"]), "{lost}");
    ensure!(c.containers("home")?.len() == 6, "a replica has started without its data");

    let adopt = ["volume", "adopt", "jaco_home_moved", "--node", "node-1"];
    ensure!(c.node(1).fails(1, &adopt)?["code"] == "not_found");
    c.node(0).host().run_docker(&["volume", "create", "jaco_home_moved"])?;
    c.node(1).ok(&adopt)?;
    let applied = c.node(0).ok(&["apply", &stack.path(), "--new-volumes"])?;
    ensure!(
        applied["warnings"].to_string().contains("jaco_home_wiped of the removed"),
        "{applied}"
    );
    ensure!(c.nodes_running("home", "moved")? == [0] && c.containers("home")?.len() == 8);
    Ok(())
}

/// Returns the engine's descriptions of the anonymous volumes, which include the time of creation.
fn anonymous_volumes(node: &Node) -> Result<Vec<Value>> {
    let listed = node.engine().get("/volumes")?;
    let of_service = |service: &&str| {
        let mut volumes = listed["Volumes"].as_array().into_iter().flatten();
        let found = volumes.find(|volume| volume["Labels"]["jaco.service"] == *service);
        found.cloned().with_context(|| format!("{service} has no anonymous volume"))
    };
    ["db", "named"].iter().map(of_service).collect()
}

fn names(volumes: &Value, is_wanted: impl Fn(&Value) -> bool) -> Vec<&str> {
    let volumes = volumes.as_array().into_iter().flatten();
    volumes
        .filter(|volume| is_wanted(volume))
        .filter_map(|volume| volume["name"].as_str())
        .collect()
}
