//! Each event that takes a follow out of the state `current`, and the way back.

use super::project::{Git, Project, version, web};
use anyhow::{Context, Result, ensure};
use jaco_it::deploy::image_builds::build;
use jaco_it::{Cluster, probe, with_cluster};
use jaco_lab::{GitBehaviour, Server};
use serde_json::{Value, json};

const VERSION: &str = "/env?name=VERSION";

#[test]
fn a_follow_retries_fails_or_is_blocked_by_the_cause() -> Result<()> {
    with_cluster("follow-errors", 1, 0, |cluster| {
        let host = cluster.node(0).host();
        host.configure_engine(
            &json!({ "insecure-registries": [format!("{}/32", host.address())] }),
        )?;
        let git = Git::start(cluster, 1)?;
        let shop = git.project(cluster.node(0), "shop");
        shop.push(&version("first"))?;
        shop.add("")?.exits(0)?;
        an_outage_passes(&shop).context("outages")?;
        a_crash_is_tried_once(&shop).context("a crash")?;
        a_person_applies_what_is_blocked(&shop).context("blocked commits")?;
        the_rights_are_those_of_the_admin(&shop).context("rights")?;
        the_image_of_a_commit_is_awaited(cluster, &shop).context("a late image")
    })
}

#[test]
fn an_approval_admits_no_port_beyond_its_list() -> Result<()> {
    with_cluster("follow-approval", 1, 0, |cluster| {
        let git = Git::start(cluster, 1)?;
        let shop = git.project(cluster.node(0), "shop");
        shop.push(&version("first"))?;
        shop.add("")?.exits(0)?;
        let head = shop.push(&web(json!({ "ports": ["9000-9024:9000-9024"] })))?;
        shop.is_refused("blocked", "forbidden", "9019/tcp")?;
        let rest = shop.jaco(&format!("follow approve shop {head} --timeout 90s"))?.exits(1)?;
        ensure!(rest.stderr.contains("9024/tcp") && shop.history()?.len() == 1, "{rest:?}");
        shop.approve(&head)?;
        shop.reaches("current", &head).map(drop)
    })
}

fn an_outage_passes(shop: &Project<'_>) -> Result<()> {
    let Git { server, checkout } = shop.git;
    let is_retrying = |words| shop.is_refused("retrying", "repository_unavailable", words);
    let bare = server.bare(super::project::REPOSITORY);
    checkout.git(&["-C", &bare.to_string_lossy(), "update-ref", "-d", "refs/heads/main"])?;
    is_retrying("main")?;
    let mut head = String::new();
    for behaviour in [GitBehaviour::Away, GitBehaviour::RefusingLogin, GitBehaviour::CutPack] {
        server.behave(behaviour)?;
        head = shop.push(&version("second"))?;
        is_retrying("state retrying")?;
    }
    shop.await_end_of_alert()?;
    server.behave(GitBehaviour::Sound)?;
    shop.reaches("current", &head)?;
    shop.serves("web", VERSION, "second")
}

fn a_crash_is_tried_once(shop: &Project<'_>) -> Result<()> {
    let head = shop.push(&crashing("rollback"))?;
    ensure!(shop.reaches("failed", &head)?["reason"]["code"] == "rolled_back" && shop.is_stuck()?);
    let revisions = shop.history()?.len();
    shop.write("README.md", "words")?;
    shop.reaches("failed", &shop.git.push()?)?;
    ensure!(shop.history()?.len() == revisions, "a README has repeated the rollout");
    shop.resume()?.exits(4)?;

    shop.git.checkout.git(&["rm", "shop/compose.yaml"])?;
    shop.git.push()?;
    shop.is_refused("failed", "validation_failed", "no compose file")?;
    shop.serves("web", VERSION, "second")
}

fn crashing(failure_action: &str) -> Value {
    let update = json!({ "monitor": "5s", "failure_action": failure_action });
    web(json!({ "command": ["job", "0", "3"], "deploy": { "update_config": update } }))
}

fn a_person_applies_what_is_blocked(shop: &Project<'_>) -> Result<()> {
    let routed = |allow: Value, volumes: Value| {
        let mut route = json!({ "domain": "shop.test", "port": 8080, "tls": "off" });
        if !allow.is_null() {
            route["ip_allow"] = allow;
        }
        web(json!({ "x-jaco": { "routes": [route] }, "volumes": volumes }))
    };
    let office = || json!(["192.0.2.0/24"]);
    let data = || json!(["./data:/data"]);
    let head = shop.push(&routed(office(), data()))?;
    shop.is_refused("blocked", "forbidden", "jaco follow approve shop")?;
    ensure!(shop.is_stuck()?);
    shop.approve(&head)?;
    shop.reaches("current", &head)?;

    let revisions = shop.history()?.len();
    for compose in [routed(Value::Null, data()), routed(office(), json!([]))] {
        let head = shop.push(&compose)?;
        shop.resume()?.exits(1)?;
        shop.reaches("blocked", &head)?;
    }
    ensure!(shop.history()?.len() == revisions, "an access rule or data was dropped");
    let head = shop.push(&routed(Value::Null, data()))?;
    shop.resume()?.exits(1)?;
    shop.approve(&head)?;
    let head = shop.push(&version("third"))?;
    shop.ok("apply --yes")?;
    shop.reaches("current", &head).map(drop)
}

fn the_rights_are_those_of_the_admin(shop: &Project<'_>) -> Result<()> {
    let node = shop.node;
    let path = shop.git.checkout.path().join("shop").display().to_string();
    let add = |token: &str, flag| node.with_token(token, &["follow", "add", &path, flag]);
    let pipeline = node.issue_token("pipeline", &["--scope", "deploy:shop"])?;
    ensure!(add(&pipeline, "--every=1m")?.exits(1)?.error()?["code"] == "forbidden");
    let admin = node.issue_token("ann", &["--scope", "admin"])?;
    ensure!(add(&admin, "--allow-privileged")?.exits(1)?.error()?["code"] == "privileged_required");
    add(&admin, "--scope=deploy")?.exits(0)?;
    shop.push(&web(json!({ "ports": ["8090:8080"] })))?;
    node.with_token(&pipeline, &["follow", "resume", "shop"])?.exits(0)?;

    shop.push(&web(json!({ "cap_add": ["SYS_ADMIN"] })))?;
    shop.is_refused("blocked", "privileged_required", "web")?;
    shop.ok("token revoke ann --yes")?;
    shop.is_refused("blocked", "token_revoked", "follow add")?;
    shop.add("--allow-privileged")?.exits(1)?;
    shop.resume()?.exits(0)?;
    shop.push(&version("fourth"))?;
    shop.resume()?.exits(0)?;
    shop.add("")?.exits(0).map(drop)
}

fn the_image_of_a_commit_is_awaited(cluster: &Cluster, shop: &Project<'_>) -> Result<()> {
    let host = shop.node.host();
    let _registry = Server::registry(host)?;
    let repository = format!("{}:5000/shop", host.address());
    let image = format!("{repository}:${{JACO_COMMIT}}");
    let head = shop.push(&web(json!({ "build": ".", "image": image, "pull_policy": null })))?;
    shop.is_refused("retrying", "image_pull_failed", &head)?;
    let tag = format!("{repository}:{head}");
    build(cluster, 0, &tag, "built")?;
    host.run_docker(&["push", &tag])?;
    shop.reaches("current", &head)?;
    shop.serves("web", "/file?path=/built", "built")
}

#[test]
fn a_follow_lets_the_changes_of_people_stand() -> Result<()> {
    with_cluster("follow-people", 2, 0, |cluster| {
        let git = Git::start(cluster, 1)?;
        let shop = git.project(cluster.node(0), "shop");
        an_ignored_file_holds_a_new_follow(&shop).context("an ignored file")?;
        a_stop_and_a_count_stay(&shop).context("stop and scale")?;
        a_rollback_and_an_apply_hold(&shop).context("a rollback and an apply")?;
        a_paused_rollout_holds(&shop).context("a paused rollout")?;
        a_restore_pauses(cluster, &git).context("a restore")
    })
}

fn an_ignored_file_holds_a_new_follow(shop: &Project<'_>) -> Result<()> {
    shop.write(".gitignore", ".env\n")?;
    shop.write(".env", "VERSION=local\n")?;
    let head = shop.push(&version("${VERSION:-default}"))?;
    let added = shop.add("")?.exits(1)?;
    ensure!(added.stderr.contains("state held") && added.stderr.contains("web"), "{added:?}");
    shop.reaches("held", &head)?;
    shop.add("--env VERSION=local")?.exits(0)?;
    ensure!(shop.history()?.len() == 1);
    Ok(())
}

fn a_stop_and_a_count_stay(shop: &Project<'_>) -> Result<()> {
    let with_worker = |text| {
        let mut compose = version(text);
        compose["services"]["worker"] = probe(json!({ "environment": { "VERSION": text } }));
        compose
    };
    shop.push(&with_worker("first"))?;
    shop.resume()?.exits(0)?;
    shop.ok("stop worker")?;
    shop.ok("scale web=2")?;
    shop.reaches("current", &shop.push(&with_worker("second"))?)?;
    ensure!(shop.resume()?.exits(0)?.stdout.starts_with("No changes"));
    shop.serves("web", VERSION, "second")?;
    shop.settles_on(&["web", "web"])?;

    shop.ok("scale web=1")?;
    shop.ok("stop")?;
    shop.push(&version("third"))?;
    shop.resume()?.exits(0)?;
    ensure!(shop.running("web")?.is_empty());
    shop.ok("start").map(drop)
}

fn a_rollback_and_an_apply_hold(shop: &Project<'_>) -> Result<()> {
    shop.push(&version("bad"))?;
    shop.resume()?.exits(0)?;
    let rollback = shop.jaco("rollback --yes")?.exits(0)?;
    ensure!(rollback.stderr.contains("follow"), "{rollback:?}");
    shop.reaches("held", &shop.push(&version("worse"))?)?;
    shop.serves("web", VERSION, "third")?;
    let revisions = shop.history()?.len();
    shop.reaches("current", &shop.push(&version("third"))?)?;
    ensure!(shop.history()?.len() == revisions, "the revert has made a revision");

    shop.write("compose.yaml", version("by hand").to_string())?;
    let apply = shop.jaco("apply")?.exits(0)?;
    ensure!(apply.stderr.contains("follow") && shop.row()?["state"] == "held", "{apply:?}");
    shop.resume()?.exits(0)?;
    shop.serves("web", VERSION, "third")?;

    shop.git.checkout.git(&["restore", "shop"])?;
    // A sibling shows that the cluster has seen the commit.
    let blog = shop.git.project(shop.node, "blog");
    blog.push(&version("first"))?;
    blog.add("")?.exits(0)?;
    shop.ok("follow pause")?;
    blog.reaches("current", &shop.push(&version("fourth"))?)?;
    blog.ok("delete --yes")?;
    ensure!(shop.row()?["state"] == "paused");
    shop.serves("web", VERSION, "third")
}

fn a_paused_rollout_holds(shop: &Project<'_>) -> Result<()> {
    shop.push(&crashing("pause"))?;
    shop.resume()?.exits(1)?;
    let revisions = shop.history()?.len();
    shop.reaches("held", &shop.push(&version("fifth"))?)?;
    ensure!(shop.history()?.len() == revisions);
    shop.resume()?.exits(0)?;
    shop.serves("web", VERSION, "fifth")
}

fn a_restore_pauses(cluster: &mut Cluster, git: &Git) -> Result<()> {
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("home.backup").display().to_string();
    cluster.node(0).jaco(&["backup", "--output", &file])?.exits(0)?;
    cluster.lose(0)?;
    git.project(cluster.node(1), "shop").push(&version("sixth"))?;
    cluster.node_mut(1).daemon().stop()?;
    let mut restore = cluster.node(1).command(&["restore", "--input", &file]);
    jaco_it::Run::of(restore.env("JACO_DATA_DIR", cluster.node(1).daemon_dir()))?.exits(0)?;
    cluster.node_mut(1).daemon().start_again()?;
    cluster.healthy(&[1])?;

    let shop = git.project(cluster.node(1), "shop");
    shop.ok("wait --timeout 90s")?;
    ensure!(shop.row()?["state"] == "paused");
    shop.serves("web", VERSION, "fifth")?;
    shop.ok("follow resume --all")?;
    shop.serves("web", VERSION, "sixth")
}
