//! Everyday pushes to a private repository with two projects, each in a directory of its own.

use super::project::{Git, Project, web};
use anyhow::{Context, Result, ensure};
use jaco_it::{probe, unix_ms, with_cluster};
use serde_json::{Value, json};

const GIVEN: &str = "--env GIVEN=by-flag";

#[test]
fn a_push_changes_what_it_touches_and_nothing_else() -> Result<()> {
    with_cluster("follow-pushes", 1, 0, |cluster| {
        let git = Git::start(cluster, 1)?;
        let shop = git.project(cluster.node(0), "shop");
        let blog = git.project(cluster.node(0), "blog");
        add_both(&shop, &blog).context("adding")?;
        changed_files_arrive(&shop, &blog).context("changed files")?;
        polls_without_news_do_nothing(&shop).context("polls")?;
        a_bad_commit_changes_nothing(&shop, &blog).context("a bad commit")?;
        a_force_push_renames_and_removes(&shop).context("a force push")?;
        other_settings_keep_the_login(&shop).context("other settings")
    })
}

fn front() -> Value {
    probe(json!({
        "env_file": "stack.env",
        "environment": { "WORDS": "${DOTENV} ${GIVEN}" },
        "ports": ["8090:8080"],
        "volumes": ["./html:/html:ro", "./config.yaml:/config.yaml", "./data:/data"],
    }))
}

fn add_both(shop: &Project<'_>, blog: &Project<'_>) -> Result<()> {
    for file in ["html/index.html", "config.yaml", "worker.conf", "../blog/config.yaml"] {
        shop.write(file, "first")?;
    }
    for (file, text) in [
        (".env", "DOTENV=first\nGIVEN=by-file\n"),
        ("stack.env", "STACK=first\n"),
        ("../.env", "DOTENV=of-the-root\n"),
        ("../stack.env", "STACK=of-the-root\n"),
    ] {
        shop.write(file, text)?;
    }
    blog.push(&web(json!({ "volumes": ["${PWD}/config.yaml:/config.yaml:ro"] })))?;
    let head = shop.push(&json!({
        "services": { "web": front(), "worker": probe(json!({ "configs": ["worker"] })) },
        "configs": { "worker": { "file": "worker.conf" } },
    }))?;
    let added = shop.add(GIVEN)?.exits(0)?;
    ensure!(added.stdout.contains("shop follows the branch main of https://"), "{added:?}");
    ensure!(blog.add("-o json")?.exits(0)?.json()?["running"] == head);
    ensure!(shop.reaches("current", &head)?["running"] == head && shop.history()?.len() == 1);
    Ok(())
}

/// The sibling has a file of the same name, which does not change.
fn changed_files_arrive(shop: &Project<'_>, blog: &Project<'_>) -> Result<()> {
    let sibling = blog.running("web")?;
    for file in ["html/new.html", "config.yaml", "worker.conf"] {
        shop.write(file, "second")?;
    }
    shop.write(".env", "DOTENV=second\nGIVEN=by-file\n")?;
    shop.write("stack.env", "STACK=second\n")?;
    let head = shop.git.push()?;
    shop.reaches("current", &head)?;
    for path in ["/file?path=/html/new.html", "/file?path=/config.yaml", "/env?name=STACK"] {
        shop.serves("web", path, "second")?;
    }
    shop.serves("web", "/env?name=WORDS", "second by-flag")?;
    shop.serves("worker", "/file?path=/worker", "second")?;

    blog.reaches("current", &head)?;
    ensure!(blog.history()?.len() == 1 && blog.running("web")? == sibling, "the sibling changed");
    for line in ["history", "audit", "events shop -o json"] {
        let output = shop.ok(line)?;
        let names_both = |line: &str| line.contains("follow:shop") && line.contains(&head[..7]);
        ensure!(output.lines().any(names_both), "{line}: {output}");
    }
    ensure!(shop.ok("status")?.contains(&format!("#main:shop, current, runs {head}")));
    Ok(())
}

fn polls_without_news_do_nothing(shop: &Project<'_>) -> Result<()> {
    let node = shop.node;
    shop.settles_on(&["web", "worker"])?;
    let index = node.settled_index()?;
    let fetches = shop.git.server.fetches()?;
    let now = || format!("{:.3}", unix_ms() as f64 / 1000.0);
    let since = now();
    shop.is_polled()?;
    ensure!(node.raft_index()? == index, "a poll has written to the log");
    ensure!(shop.git.server.fetches()? == fetches, "a poll has fetched");
    let args = ["events", "--filter=event=create", "--since", &since, "--until", &now()];
    let created = jaco_it::Run::of(&mut node.host().docker(args))?.exits(0)?.stdout;
    ensure!(created.is_empty(), "a poll has created {created}");
    Ok(())
}

fn a_bad_commit_changes_nothing(shop: &Project<'_>, blog: &Project<'_>) -> Result<()> {
    let running = shop.running("web")?;
    shop.git.checkout.git(&["rm", "shop/stack.env"])?;
    let head = shop.git.push()?;
    shop.is_refused("failed", "validation_failed", "shop/stack.env not found")?;
    for line in ["follow ls", "status", "why shop"] {
        let output = shop.ok(line)?;
        ensure!(output.contains("shop/stack.env not found"), "{line}: {output}");
    }
    blog.reaches("current", &head)?;
    ensure!(shop.is_stuck()? && !blog.is_stuck()? && shop.running("web")? == running);
    Ok(())
}

/// The follow has failed, and must go on polling. The new service takes the port of the old one.
fn a_force_push_renames_and_removes(shop: &Project<'_>) -> Result<()> {
    for text in ["third", "fourth", "fifth"] {
        shop.write("config.yaml", text)?;
        shop.git.push()?;
    }
    shop.git.checkout.git(&["reset", "--hard", "HEAD~4"])?;
    let head = shop.push(&json!({ "name": "other", "services": { "front": front() } }))?;
    ensure!(shop.reaches("current", &head)?["running"] == head);
    shop.await_end_of_alert()?;
    shop.settles_on(&["front"])?;
    let url = format!("http://{}:8090/file?path=/config.yaml", shop.node.host().address());
    ensure!(shop.node.get(&url)?.trim() == "second");
    ensure!(shop.node.containers("other")?.is_empty(), "a file has named the deployment");
    Ok(())
}

fn other_settings_keep_the_login(shop: &Project<'_>) -> Result<()> {
    shop.git.checkout.git(&["switch", "--create", "release/1"])?;
    shop.git.push()?;
    shop.ok(&format!("follow add --name shop --every 1h {GIVEN}"))?;
    ensure!(shop.row()?["git"]["branch"] == "release/1");
    shop.write("config.yaml", "released")?;
    shop.git.push()?;
    ensure!(shop.resume()?.exits(0)?.stdout.starts_with("Applied revision"));
    shop.serves("front", "/file?path=/config.yaml", "released")?;

    shop.ok("follow rm shop")?;
    shop.ok("delete blog --yes")?;
    ensure!(shop.node.ok(&["follow", "ls"])? == json!([]) && !shop.running("front")?.is_empty());
    Ok(())
}
