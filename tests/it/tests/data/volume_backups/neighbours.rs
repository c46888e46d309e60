//! A restore of a host directory and a volume takes nothing away from others, waits for its jobs,
//! and has a way for a mount point.

use std::fs;

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, IMAGE, Node, Run, Stack, checked_by_node, probe, with_cluster};
use serde_json::{Value, json};

use super::TIMEOUT;

const GROUP: &str = "site/web";
const RESTORE: [&str; 4] = ["--yes", "volume", "restore", GROUP];

#[test]
fn a_restore_leaves_the_data_of_others_alone() -> Result<()> {
    with_cluster("neighbours", 2, 2, |c| {
        let node = c.node(0);
        node.add_target("offsite", c.node(1))?;
        node.host().run_script("mkdir /srv/site; echo saved >/srv/site/page")?;
        let site =
            node.deploy("site", compose(&format!("node.hostname == {}", node.name()), None))?;
        let attribute = "import os; os.setxattr('/srv/site/page', 'trusted.mark', b'kept')";
        node.host().run_script(&format!("/usr/bin/python3 -c \"{attribute}\""))?;
        node.ok(&["volume", "backup", GROUP])?;
        node.host()
            .run_script("echo later >/srv/site/page; echo only-here >/srv/site/upload.big")?;

        a_missing_directory_is_not_made_anew(node).context("a missing directory")?;
        a_foreign_writer_is_refused(node).context("a foreign writer")?;
        a_job_fails_the_restore_and_a_promotion_undoes_it(node, &site).context("a job")?;
        a_promotion_returns_from_another_node(c).context("another node")?;
        a_nested_directory_is_left_in_place(node).context("a nested directory")?;
        a_mount_point_is_overwritten(node).context("a mount point")
    })
}

fn compose(constraint: &str, job: Option<Value>) -> Value {
    let web = checked_by_node(json!({
        "volumes": ["/srv/site:/site", "data:/data"],
        "deploy": { "placement": { "constraints": [constraint] } },
        "x-jaco": { "backup": { "to": "offsite", "exclude": ["/site/*.big"] } },
    }));
    let mut compose = json!({ "services": { "web": web }, "volumes": { "data": {} } });
    if let Some(job) = job {
        compose["services"]["migrate"] = job;
    }
    compose
}

fn has(node: &Node, path: &str, expected: &str) -> Result<()> {
    let found = node.host().run_script(&format!("cat {path}"))?;
    ensure!(found.trim() == expected, "{path} has {found:?}, not {expected:?}");
    Ok(())
}

/// Runs a restore that must fail with these words, and change nothing.
fn is_refused(node: &Node, words: &str) -> Result<()> {
    let (before, page) =
        (node.container("site", "web")?.id, node.host().run_script("cat /srv/site/page")?);
    let run = node.jaco(&RESTORE)?.exits(1)?;
    ensure!(run.stderr.contains(words), "{}", run.stderr);
    ensure!(node.container("site", "web")?.id == before, "the service was restarted");
    has(node, "/srv/site/page", page.trim())
}

/// As after a reboot without the disk of the data.
fn a_missing_directory_is_not_made_anew(node: &Node) -> Result<()> {
    node.host().run_script("mv /srv/site /srv/away")?;
    node.host().run_docker(&["kill", &node.container("site", "web")?.id])?;
    node.replica_until("site-web-0", TIMEOUT, |replica| replica["code"] == "volume_waiting")?;
    node.host().run_script("test ! -e /srv/site; mv /srv/away /srv/site")?;
    node.replica_until("site-web-0", TIMEOUT, |replica| replica["state"] == "running")?;
    has(node, "/srv/site/page", "later")
}

fn a_foreign_writer_is_refused(node: &Node) -> Result<()> {
    for mount in ["jaco_site_data:/data", "/srv/site:/site"] {
        let shared = ["--label", "jaco.io/share-data=true", "--volume", mount, IMAGE];
        node.host().run_docker(&[&["run", "--detach", "--name", "sync"], &shared[..]].concat())?;
        is_refused(node, "container sync writes to")?;
        node.host().run_docker(&["rm", "--force", "sync"])?;
    }
    Ok(())
}

fn a_job_fails_the_restore_and_a_promotion_undoes_it(node: &Node, site: &Stack) -> Result<()> {
    // It needs a file that the backup lacks.
    let job = probe(json!({
        "command": ["check", "http://web:8080/file?path=/site/upload.big"],
        "depends_on": { "web": { "condition": "service_healthy" } },
        "deploy": { "mode": "replicated-job" },
        "restart": "no",
    }));
    node.redeploy(site, compose("node.hostname != other", Some(job)))?;
    let Run { stdout, stderr, .. } = node.jaco(&RESTORE)?.exits(1)?;
    for words in ["match /site/*.big", "--skip-jobs: migrate.", "site-migrate-0"] {
        ensure!(stderr.contains(words), "no {words:?} in {stderr}");
    }
    ensure!(stdout.contains("To undo it: jaco promote site/web --copy 0"), "{stdout}");
    has(node, "/srv/site/page", "saved")?;
    let attribute = "import os; print(os.getxattr('/srv/site/page', 'trusted.mark').decode())";
    ensure!(node.host().run_script(&format!("/usr/bin/python3 -c \"{attribute}\""))? == "kept\n");
    let listed = node.jaco(&["volume", "ls"])?.exits(0)?.stdout;
    ensure!(listed.matches("kept for excluded files").count() == 1, "{listed}");

    node.ok(&["--yes", "promote", GROUP, "--copy", "0"])?;
    has(node, "/srv/site/page", "later")?;
    has(node, "/srv/site/upload.big", "only-here")?;
    has(node, "/srv/site.c1/page", "saved")
}

fn a_promotion_returns_from_another_node(c: &Cluster) -> Result<()> {
    let (old, new) = (c.node(0), c.node(1));
    let moved = old.ok(&[&RESTORE[..], &["--skip-jobs", "--node", new.name()]].concat())?;
    has(new, "/srv/site/page", "saved")?;
    let undo = moved["undo"].as_str().context("nothing undoes it")?;
    let arguments = Vec::from_iter(["--yes"].into_iter().chain(undo.split(' ').skip(1)));
    old.ok(&arguments)?;
    has(old, "/srv/site/page", "later")?;
    ensure!(old.container("site", "web")?.state == "running");
    Ok(())
}

fn a_nested_directory_is_left_in_place(node: &Node) -> Result<()> {
    node.host()
        .run_script("mkdir /srv/site/wiki; ln -s site/wiki /srv/wiki; echo own >/srv/wiki/page")?;
    let service = probe(json!({
        "volumes": ["/srv/wiki:/wiki"],
        "deploy": { "placement": node.placement() },
    }));
    let wiki = Stack::new("wiki", json!({ "services": { "web": service } }))?;
    node.ok(&["--yes", "apply", &wiki.path()])?;
    node.ok(&["stop", "wiki"])?;
    is_refused(node, "contains /srv/wiki of another deployment")?;

    let later = node.volume_directory("jaco_site_data")?.join("later");
    fs::write(&later, "")?;
    node.ok(&[&RESTORE[..], &["--overwrite"]].concat())?;
    ensure!(!later.try_exists()?, "the volume was not overwritten");
    has(node, "/srv/site/page", "saved")?;
    has(node, "/srv/wiki/page", "own")?;
    has(node, "/srv/site/upload.big", "only-here")
}

fn a_mount_point_is_overwritten(node: &Node) -> Result<()> {
    node.ok(&["stop", "site"])?;
    node.host().run_script("mount -t tmpfs tmpfs /srv/site; echo on-the-disk >/srv/site/page")?;
    node.ok(&["start", "site"])?;
    is_refused(node, "--overwrite")?;
    node.ok(&[&RESTORE[..], &["--overwrite"]].concat())?;
    has(node, "/srv/site/page", "saved")
}
