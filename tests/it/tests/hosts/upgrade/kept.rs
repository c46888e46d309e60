//! The files that users of a release keep outside their cluster bring it back with this version.
//!
//! The names of these tests avoid a word such as `release_0_9`, because they run no earlier binary.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Run, Runbook, jaco_binary, list, only, with_classic_store, with_cluster};
use jaco_lab::applications::StockPostgres;
use jaco_lab::{ImageFiles, until};

use super::TIMEOUT;
use super::jobs_and_backups::data_of;

const RELEASES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../releases");

/// The flags with which `jaco restore` reads the cluster's backup from its file, or from the target.
const FROM_FILE: &str = "--input cluster.backup --key-file recovery.key";
const FROM_TARGET: &str = "--from dir://node-1/srv/vault --key-file recovery.key";

#[test]
fn the_kept_files_of_the_0_6_release_restore_its_cluster_and_data() -> Result<()> {
    with_cluster("kept-6", 1, 0, |c| {
        let manual = unpack(c, "c8c58d2f")?;
        restore(c, &manual, "10.213.6.1")
    })
}

#[test]
fn the_kept_files_of_the_0_7_release_restore_its_cluster_and_data() -> Result<()> {
    with_cluster("kept-7", 1, 0, |c| {
        let manual = unpack(c, "955787ee")?;
        restore(c, &manual, "10.213.1.1")?;
        the_repository_and_its_key_give_the_restored_secret(c, &manual)
    })
}

#[test]
fn the_kept_files_of_the_0_8_release_restore_its_cluster_and_data() -> Result<()> {
    // In the containerd store, `docker load` gives these images other ids than the pinned ones.
    with_classic_store(&jaco_binary()?, "kept-8", 1, 0, |c| {
        let manual = unpack(c, "421d05ab")?;
        load_images(c, &manual)?;
        restore(c, &manual, "10.213.1.1")?;
        the_repository_and_its_key_give_the_restored_secret(c, &manual)?;
        the_project_is_restored(c)?;
        postgresql_starts_from_its_backup(c, &manual)
    })
}

#[test]
fn the_kept_files_of_the_0_9_release_restore_its_cluster_and_data() -> Result<()> {
    with_classic_store(&jaco_binary()?, "kept-9", 1, 0, |c| {
        let manual = unpack(c, "033da446")?;
        load_images(c, &manual)?;
        restore(c, &manual, "10.213.3.1")?;
        the_repository_and_its_key_give_the_restored_secret(c, &manual)?;
        the_project_is_restored(c)?;
        postgresql_starts_from_its_backup(c, &manual)?;
        postgresql_returns_to_a_second(c, &manual)
    })
}

/// Returns a shell whose directory has the kept files, and puts the target in its place.
fn unpack(c: &mut Cluster, commit: &str) -> Result<Runbook> {
    let manual = Runbook::new()?;
    let kept = format!("{RELEASES}/{commit}/kept");
    let unpack = format!("cp {kept}/* . && chmod 600 *.* && tar -xJf vault.tar.xz -C /srv");
    manual.shell(c, 0, &unpack)?.exits(0)?;
    Ok(manual)
}

/// From release 0.8.0 on, `cluster.backup` has no images. The earlier backup in the target has them.
fn load_images(c: &mut Cluster, manual: &Runbook) -> Result<()> {
    manual.shell(c, 0, &format!("jaco restore --extract earlier {FROM_TARGET}"))?.exits(0)?;
    manual.shell(c, 0, "ls earlier/_images/* | xargs -n 1 docker load --input")?.exits(0).map(drop)
}

/// `old_server` is the address in the kept context.
fn restore(c: &mut Cluster, manual: &Runbook, old_server: &str) -> Result<()> {
    manual.shell(c, 0, &format!("jaco restore --check {FROM_TARGET}"))?.exits(0)?;

    c.node_mut(0).daemon().stop()?;
    manual.shell(c, 0, &format!("jaco restore {FROM_FILE}"))?.exits(0)?;
    c.node_mut(0).daemon().start_again()?;
    c.healthy(&[0])?;
    the_token_and_the_context_work(c, manual.dir(), old_server)?;

    let login = "jaco volume target add vault dir://node-1/srv/vault \
                 --password-file vault.password --take-over";
    manual.shell(c, 0, login)?.exits(0)?;
    let listed = c.node(0).ok(&["volume", "backups", "shop/db"])?;
    ensure!(list(&listed["backups"])?.len() == 2, "{listed:#}");
    c.node(0).ok(&["--yes", "volume", "restore", "shop/db"])?;
    has_the_row(c, "jaco_shop_data.c2")?;
    c.node(0).ok(&["volume", "backup", "shop/db"]).map(drop)
}

fn the_project_is_restored(c: &Cluster) -> Result<()> {
    c.node(0).ok(&["--yes", "volume", "restore", "site/@project"])?;
    has_the_row(c, "jaco_site_db.c1")?;
    has_the_row(c, "jaco_site_uploads.c1")
}

fn has_the_row(c: &Cluster, volume: &str) -> Result<()> {
    let rows = fs::read_to_string(data_of(c, volume)?.join("rows"))?;
    ensure!(rows.trim() == "canary-row-7730", "{volume} has {rows}");
    Ok(())
}

fn postgresql_starts_from_its_backup(c: &mut Cluster, manual: &Runbook) -> Result<()> {
    let mut files = ImageFiles::default();
    // The `postgresql.conf` in the backup names this time zone.
    files.add(Path::new("usr/share/zoneinfo/UTC"), Path::new("/usr/share/zoneinfo/UTC"))?;
    c.lab().load_everywhere(&files.into_postgres_image(&[], "postgres:15")?)?;
    pin_the_images_of_the_lab(c, manual, "bank")?;
    let needs = "the restore of PostgreSQL 15, which needs that version from apt (Debian 12)";
    c.node(0).ok(&["--yes", "volume", "restore", "bank/db"]).context(needs)?;
    the_table_has(c, "bank", &["canary-bank-6104"]).context(needs)
}

/// The table was emptied two seconds after the kept time, so no whole backup has both rows.
fn postgresql_returns_to_a_second(c: &mut Cluster, manual: &Runbook) -> Result<()> {
    StockPostgres::V18.import(c.lab())?;
    // The kept images have no tags, and the deployment's application is that of `shop`.
    let node = c.node(0);
    let application = node.engine().inspect(&node.container("shop", "db")?.id)?["Image"].take();
    node.host().run_docker(&["tag", application.as_str().context("no image")?, "shop:1"])?;
    pin_the_images_of_the_lab(c, manual, "ledger")?;
    let restore = r#"jaco --yes volume restore ledger/db --at "$(cat ledger.time)""#;
    manual.shell(c, 0, restore)?.exits(0)?;
    the_table_has(c, "ledger", &["canary-ledger-4417", "canary-ledger-9925"])
}

/// The image of PostgreSQL that a deployment has pinned was not kept.
fn pin_the_images_of_the_lab(c: &mut Cluster, manual: &Runbook, deployment: &str) -> Result<()> {
    let extract = format!("test -d latest || jaco restore --extract latest {FROM_FILE}");
    manual.shell(c, 0, &extract)?.exits(0)?;
    let apply = format!("jaco apply --detach --pull always latest/{deployment}");
    manual.shell(c, 0, &apply)?.exits(0).map(drop)
}

fn the_table_has(c: &Cluster, deployment: &str, expected: &[&str]) -> Result<()> {
    let node = c.node(0);
    let server = node.container(deployment, "db")?.id;
    let psql = ["exec", &server, "psql", "--username=postgres", "--command=TABLE rows"];
    let rows = until("the end of the recovery", TIMEOUT, || {
        Ok(Run::of(&mut node.host().docker(psql))?.exits(0).ok())
    })?;
    ensure!(expected.iter().all(|row| rows.stdout.contains(row)), "{}", rows.stdout);
    Ok(())
}

fn the_repository_and_its_key_give_the_restored_secret(
    c: &mut Cluster,
    manual: &Runbook,
) -> Result<()> {
    let node = c.node(0);
    let follows = node.ok(&["follow", "ls"])?;
    ensure!(only(&follows)?["deployment"] == "wiki", "{follows:#}");
    node.ok(&["wait", "wiki"])?;
    let path = node.root_of("wiki", "web")?.join("run/secrets/password");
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
