//! The files that users of a release keep outside their cluster bring it back with this version.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use jaco_it::{Cluster, Run, Runbook, list, only, with_cluster};
use jaco_lab::{Release, until};

use crate::TIMEOUT;
use crate::jobs_and_backups::data_of;

const RELEASES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../releases");

#[test]
fn the_kept_files_of_the_third_release_restore_its_cluster_and_data() -> Result<()> {
    with_cluster("kept-6", 1, 0, |c| restore(c, &Runbook::new()?, Release::THIRD, "10.213.6.1"))
}

#[test]
fn the_kept_files_of_the_fourth_release_restore_its_cluster_and_data() -> Result<()> {
    with_cluster("kept-7", 1, 0, |c| {
        let manual = Runbook::new()?;
        restore(c, &manual, Release::FOURTH, "10.213.1.1")?;
        the_repository_and_its_key_give_the_restored_secret(c, &manual)
    })
}

/// `old_server` is the address in the kept context.
fn restore(c: &mut Cluster, manual: &Runbook, release: Release, old_server: &str) -> Result<()> {
    let kept = format!("{RELEASES}/{}/kept", release.commit);
    let unpack = format!("cp {kept}/* . && chmod 600 *.* && tar -xJf vault.tar.xz -C /srv");
    manual.shell(c, 0, &unpack)?.exits(0)?;
    let from_target = "jaco restore --check --from dir://node-1/srv/vault --key-file recovery.key";
    manual.shell(c, 0, from_target)?.exits(0)?;

    c.node_mut(0).daemon().stop()?;
    let restore = "jaco restore --input cluster.backup --key-file recovery.key";
    manual.shell(c, 0, restore)?.exits(0)?;
    c.node_mut(0).daemon().start_again()?;
    c.healthy(&[0])?;
    the_token_and_the_context_work(c, manual.dir(), old_server)?;

    let login = "jaco volume target add vault dir://node-1/srv/vault \
                 --password-file vault.password --take-over";
    manual.shell(c, 0, login)?.exits(0)?;
    let listed = c.node(0).ok(&["volume", "backups", "shop/db"])?;
    ensure!(list(&listed["backups"])?.len() == 2, "{listed:#}");
    c.node(0).ok(&["--yes", "volume", "restore", "shop/db"])?;
    let rows = fs::read_to_string(data_of(c, "jaco_shop_data.c2")?.join("rows"))?;
    ensure!(rows.trim() == "canary-row-7730", "{rows}");
    c.node(0).ok(&["volume", "backup", "shop/db"]).map(drop)
}

fn the_repository_and_its_key_give_the_restored_secret(
    c: &mut Cluster,
    manual: &Runbook,
) -> Result<()> {
    let node = c.node(0);
    let follows = node.ok(&["follow", "ls"])?;
    ensure!(only(&follows)?["deployment"] == "wiki", "{follows:#}");
    node.ok(&["wait", "wiki"])?;
    let container = node.engine().inspect(&node.container("wiki", "web")?.id)?;
    let path = format!("/proc/{}/root/run/secrets/password", container["State"]["Pid"]);
    ensure!(fs::read_to_string(path)?.trim() == "canary-wiki-2207", "the secret has changed");

    let compare = "git clone --quiet --branch main wiki.bundle && \
                   jaco -o json diff wiki --age-key-file age.key";
    let compared = manual.shell(c, 0, compare)?.exits(0)?.json()?;
    ensure!(compared["differs"] == false, "{compared:#}");
    Ok(())
}

fn the_token_and_the_context_work(c: &Cluster, directory: &Path, old_server: &str) -> Result<()> {
    let node = c.node(0);
    let token = fs::read_to_string(directory.join("ci.token"))?;
    let by_token = until("the TLS port", TIMEOUT, || {
        Ok(node.with_token(token.trim(), &["whoami"])?.exits(0).ok())
    })?;
    ensure!(by_token.json()?["identity"] == "ci", "{}", by_token.stdout);

    let contexts = fs::read_to_string(directory.join("contexts.yaml"))?;
    let path = directory.join("contexts.yaml");
    fs::write(&path, contexts.replace(old_server, &node.host().address().to_string()))?;
    let mut whoami = node.command(&["-o", "json", "whoami"]);
    whoami.env_remove("JACO_SOCKET").env("JACO_CONFIG_DIR", directory);
    let by_context = Run::of(&mut whoami)?.exits(0)?.json()?;
    ensure!(by_context["identity"] == "ci", "{by_context:#}");
    Ok(())
}
