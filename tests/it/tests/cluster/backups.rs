//! Backups and restores by the manual: a total loss, a drill beside production, and the schedule.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::deploy::shop;
use jaco_it::{Cluster, Runbook, Stack, import_stock_images, list, probe, with_cluster};
use jaco_lab::{Pebble, PebbleOptions, until, until_true};
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_secs(90);

const OLD: [usize; 5] = [0, 1, 2, 3, 4];
const NEW: [usize; 2] = [5, 6];

/// The node of the database.
const HOME: usize = 2;

fn apply_shop(c: &Cluster, tls: &str, more: Value) -> Result<Stack> {
    let route = json!({ "domain": "shop.test", "port": 8080, "tls": tls });
    let web = json!({
        "environment": { "PRICE": "$$5" },
        "deploy": { "replicas": 2 },
        "x-jaco": { "routes": [route] },
    });
    let (stack, mut compose) = (Stack::new("shop", json!({}))?, more);
    compose["services"]["web"] = probe(web);
    shop::add_content(c, &stack, &mut compose)?;
    c.node(0).redeploy(&stack, compose)?;
    Ok(stack)
}

#[test]
fn five_destroyed_nodes_are_restored_on_new_hosts() -> Result<()> {
    with_cluster("total-loss", 7, 0, |c| {
        let (pebble, manual) = (form_with_acme(c)?, Runbook::new()?);
        fs::write(manual.dir().join("root.pem"), pebble.issuing_root()?)?;
        apply_shop(c, "auto", database(c.node(HOME).name()))?;
        sql(c, "CREATE TABLE orders AS SELECT 42 AS n")?;
        let certificate = served_certificate(c, &manual, 0)?;
        let token = c.node(0).issue_token("admin", &["--scope", "admin"])?;
        manual.run(c, "reference/backups.md#Back up the cluster", &[0])?;
        // Over TLS, from a node that lacks the image of `web`.
        let file = manual.dir().join("home.backup").display().to_string();
        ensure!(
            c.node(4).with_token(&token, &["backup", "--output", &file])?.exits(0)?.json()?["encrypted"]
                == true
        );
        let orders = || Ok::<_, anyhow::Error>(pebble.log()?.matches("Added order").count());
        ensure!(orders()? == 1, "{}", pebble.log()?);

        for node in OLD {
            c.lose(node)?;
        }
        let output = manual.run(c, "reference/failures.md#Total loss", &NEW)?;
        ensure!(output.contains("of shop, on node-3") && output.contains("  admin\n"), "{output}");
        c.healthy(&NEW)?;
        for node in NEW {
            ensure!(served_certificate(c, &manual, node)? == certificate);
            c.node(node).with_token(&token, &["status"])?.exits(0)?;
        }
        wait_for_content(c, &NEW)?;
        c.node(NEW[0])
            .replica_until("shop-db-0", TIMEOUT, |replica| replica["code"] == "volume_waiting")?;

        the_old_host_brings_its_data(c, &manual)?;
        ensure!(orders()? == 1, "{}", pebble.log()?);
        Ok(())
    })
}

/// Forms the cluster of five, and empties the engines of the other hosts.
fn form_with_acme(c: &mut Cluster) -> Result<Pebble> {
    let pebble = Pebble::start(c.node(NEW[1]).host(), &PebbleOptions::default())?;
    pebble.names().resolve("shop.test", &[c.node(0).host().address()])?;
    import_stock_images(c)?;
    for node in OLD.into_iter().chain(NEW) {
        let daemon = c.node_mut(node).daemon();
        pebble.env().iter().for_each(|(name, value)| daemon.set_env(name, value));
        daemon.restart()?;
    }
    NEW.iter().try_for_each(|node| c.node(*node).host().run_docker(&["image", "prune", "-af"]))?;
    c.init_and_join("home", OLD.len())?;
    c.healthy(&OLD).map(|_| pebble)
}

fn database(host: &str) -> Value {
    let db = json!({
        "image": "postgres:15",
        "pull_policy": "never",
        "environment": { "POSTGRES_PASSWORD_FILE": "/run/secrets/password" },
        "secrets": ["password"],
        "volumes": ["data:/var/lib/postgresql/data"],
        // The new hosts are allowed, so that only the data keeps it from starting there.
        "deploy": { "placement": { "constraints": OLD.iter()
            .map(|node| format!("node-{}", node + 1))
            .filter(|name| name != host)
            .map(|name| format!("node.hostname != {name}"))
            .collect::<Vec<_>>() } },
    });
    json!({ "services": { "db": db }, "volumes": { "data": {} } })
}

/// Runs a statement as soon as the database accepts it.
fn sql(c: &Cluster, statement: &str) -> Result<String> {
    until("the database", TIMEOUT, || {
        let Ok(db) = c.node(HOME).container("shop", "db") else { return Ok(None) };
        let psql = ["exec", &db.id, "psql", "--username=postgres", "-qtA", "--command", statement];
        Ok(c.node(HOME).host().docker_output(&psql).ok())
    })
}

/// Waits for an answer by HTTPS that the ACME CA's root verifies, and returns the certificates.
fn served_certificate(c: &mut Cluster, manual: &Runbook, node: usize) -> Result<String> {
    let curl = "curl -sSf --cacert root.pem --resolve shop.test:443:127.0.0.1 -o /dev/null \
                -w '%{certs}' https://shop.test/";
    let certificates = until("an answer by HTTPS", TIMEOUT, || {
        let run = manual.shell(c, node, curl)?;
        Ok((run.code == Some(0)).then_some(run.stdout))
    })?;
    ensure!(certificates.contains("BEGIN CERTIFICATE"), "curl shows no certificate");
    Ok(certificates)
}

fn wait_for_content(c: &Cluster, nodes: &[usize]) -> Result<()> {
    let count =
        || nodes.iter().map(|node| shop::check_content(c.node(*node))).sum::<Result<usize>>();
    until("two replicas of web", TIMEOUT, || Ok(count().ok().filter(|replicas| *replicas == 2)))
        .map(drop)
        .with_context(|| format!("{:?}", count()))
}

fn the_old_host_brings_its_data(c: &mut Cluster, manual: &Runbook) -> Result<()> {
    for node in NEW {
        ensure!(c.node(node).container("shop", "db").is_err(), "the database has started empty");
    }
    c.bring_back(HOME)?;
    let join =
        format!("jaco node join --peer {} --token {}", c.join_address(NEW[0]), c.token(NEW[0])?);
    manual.shell(c, HOME, &join)?.exits(0)?;
    c.healthy(&[HOME, NEW[0], NEW[1]])?;
    c.node(HOME).ok(&["wait", "shop", "--for", "healthy", "--timeout", "90s"])?;
    ensure!(sql(c, "SELECT n FROM orders")? == "42\n");
    Ok(())
}

const PRODUCTION: [usize; 3] = [0, 1, 2];
const SPARE: usize = 3;

#[test]
fn a_drill_leaves_production_unchanged() -> Result<()> {
    with_cluster("home", 4, 3, |c| {
        let manual = Runbook::new()?;
        apply_shop(c, "off", json!({}))?;
        backups_follow_the_schedule(c, &manual)?;
        manual.run(c, "reference/backups.md#Back up the cluster#2", &[1])?;
        manual.run(c, "reference/backups.md#Check a backup of the cluster", &[SPARE])?;
        manual.run(c, "reference/backups.md#Check a backup of the cluster#2", &[SPARE])?;
        drill_during_an_election(c, &manual)?;
        a_deleted_deployment_is_brought_back(c, &manual)?;
        leaks_and_drift(c, &manual)
    })
}

fn backups_follow_the_schedule(c: &mut Cluster, manual: &Runbook) -> Result<()> {
    let (directory, copies) =
        (c.node(2).daemon_dir().join("backups"), c.node(2).daemon_dir().join("copies"));
    c.node_mut(2).daemon().restart_with(&[
        ("JACO_BACKUP_SCHEDULE", "*/2 * * * * *"),
        ("JACO_BACKUP_KEEP", "2"),
        ("JACO_BACKUP_COMMAND", &format!("cp,-t,{}", copies.display())),
    ])?;
    let row = |c: &Cluster, is_met: &dyn Fn(&Value) -> bool| {
        until("the row of the schedule", TIMEOUT, || {
            Ok(Some(c.node(0).api().get("/v1/status")?["backups"][0].clone()).filter(is_met))
        })
    };
    row(c, &|schedule| schedule["error"].to_string().contains("recovery-key create"))?;
    manual.run(c, "reference/backups.md#Back up the cluster", &[0])?;
    let failed = row(c, &|schedule| schedule["error"].to_string().contains("backup.command: cp"))?;
    ensure!(failed["last_success"].is_null(), "{failed}");
    fs::create_dir(&copies)?;
    std::os::unix::fs::chown(&copies, Some(jaco_lab::SERVICE_USER), None)?;
    row(c, &|schedule| schedule["last_success"].is_string() && schedule["error"].is_null())?;
    until_true("three copies", TIMEOUT, || Ok(fs::read_dir(&copies)?.count() >= 3))?;
    ensure!(c.node(0).jaco(&["doctor"])?.stdout.contains("last success 2"));

    c.node_mut(2).daemon().restart_with(&[("JACO_BACKUP_SCHEDULE", "daily")])?;
    row(c, &|schedule| schedule["error"].to_string().contains("no cron expression"))?;
    let check = format!(
        "for file in {}/*; do jaco restore --check --key-file recovery.key --input $file; done",
        directory.display()
    );
    let checked = manual.shell(c, 2, &check)?.exits(0)?.stdout;
    ensure!((2..=3).contains(&checked.matches("is intact").count()), "{checked}");
    Ok(())
}

fn drill_during_an_election(c: &mut Cluster, manual: &Runbook) -> Result<()> {
    let leader = c.healthy(&PRODUCTION)?;
    c.node(0).ok(&["cluster", "set", "reschedule_grace=10m"])?;
    let production = |c: &Cluster| {
        let mut containers = c.start_times("shop")?;
        containers.retain(|(node, ..)| *node != SPARE);
        Ok::<_, anyhow::Error>((
            containers,
            c.node(0).marker()?,
            c.node(1).marker()?,
            c.node(2).marker()?,
        ))
    };
    let before = production(c)?;
    manual.run(c, "reference/failures.md#Drill", &[SPARE])?;
    c.node_mut(leader).daemon().kill()?;
    c.leader(&Vec::from_iter(PRODUCTION.into_iter().filter(|node| *node != leader)))?;
    c.node_mut(leader).daemon().start_again()?;
    c.healthy(&PRODUCTION)?;
    c.healthy(&[SPARE])?;
    ensure!(c.node(SPARE).containers("shop")?.is_empty(), "the paused copy runs containers");
    let error = c.join_with(0, SPARE, &c.token(SPARE)?)?.exits(1)?.error()?;
    ensure!(error["message"].to_string().contains("still has a leader"), "{error:#}");
    manual.run(c, "reference/failures.md#Drill#2", &[SPARE])?;
    wait_for_content(c, &[SPARE])?;
    ensure!(production(c)? == before, "production has changed");
    ensure!(c.node(0).view()?["epoch"] == 1 && c.node(SPARE).view()?["epoch"] == 2);
    Ok(())
}

fn a_deleted_deployment_is_brought_back(c: &mut Cluster, manual: &Runbook) -> Result<()> {
    let delete = "jaco delete shop && jaco secret rm token && jaco config rm banner";
    manual.shell(c, 1, delete)?.exits(0)?;
    let output = manual.run(c, "reference/backups.md#Bring back one deployment", &[1])?;
    for step in output.lines().filter(|line| line.starts_with("  ")) {
        manual.shell(c, 1, step)?.exits(0)?;
    }
    wait_for_content(c, &PRODUCTION)?;
    let (node, web) = c.containers("shop")?.remove(0);
    let environment = c.node(node).engine().inspect(&web.id)?["Config"]["Env"].take();
    ensure!(list(&environment)?.contains(&json!("PRICE=$5")), "{environment}");
    Ok(())
}

fn leaks_and_drift(c: &mut Cluster, manual: &Runbook) -> Result<()> {
    let token = c.node(0).issue_token("ci", &["--scope", "deploy:shop"])?;
    manual.run(c, "reference/failures.md#Leaked token", &[0])?;
    ensure!(c.node(0).with_token(&token, &["status"])?.error()?["code"] == "token_revoked");

    manual.run(c, "reference/failures.md#Leaked backup", &[0])?;
    let check = |key| format!("jaco restore --check --input home.backup --key-file {key}");
    manual.shell(c, 0, &check("new.key"))?.exits(0)?;
    let refusal = manual.shell(c, 0, &check("recovery.key"))?.exits(1)?.stderr;
    let needed = manual.shell(c, 0, "age-keygen -y new.key")?.exits(0)?.stdout;
    ensure!(refusal.contains(needed.trim()), "{refusal}");

    c.node(1).host().flush_ruleset()?;
    until_true("the audit event", TIMEOUT, || {
        let output =
            manual.run(c, "reference/failures.md#Drift of the firewall", &[0])?.to_lowercase();
        Ok(output.contains("isolation_ruleset_reconciled"))
    })
}
