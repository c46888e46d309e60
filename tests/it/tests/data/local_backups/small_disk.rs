//! A host has its volumes and its local backups on one small disk. Local backups and retired
//! deployments never take the room that the services need.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::chown;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Node, Stack, files_below, list, only, probe, with_cluster};
use jaco_lab::{SERVICE_USER, SmallDisk, until, until_true};
use serde_json::{Value, json};

use super::shop::{DB, PICTURE, ROWS, Shop, backup_has_rows, has_data, write_data};
use super::{TIMEOUT, back_up, backups, engine_volumes, retired_volumes};

/// The images take a small part of it, also where the engine keeps them there.
const DISK_BYTES: u64 = 2_000_000_000;

/// Local backups go from 80 %.
const TOO_FULL_FOR_BACKUPS_PERMILLE: u64 = 850;

/// Retired volumes go from 89 %, and disk pressure begins at 90 %.
const TOO_FULL_FOR_RETIRED_PERMILLE: u64 = 895;

/// In the lab with two hosts, the only voter and the host with the small disk.
const LEADER: usize = 0;
const SMALL: usize = 1;

#[test]
fn a_volume_of_half_the_disk_is_left_out_and_named() -> Result<()> {
    with_cluster("half-disk", 1, 0, |c| {
        let disk = OnlyDisk::mount(c.node_mut(0))?;
        c.form("half-disk", 1)?;
        let node = c.node(0);
        let mut shop = Shop::new(c)?;
        shop.apply(node)?;
        ROWS.write(c, "covered")?;
        let mut picture = File::create(PICTURE.find(c)?)?;
        io::copy(&mut File::open("/dev/urandom")?.take(DISK_BYTES / 2), &mut picture)?;
        picture.sync_all()?;

        // For its first seconds the file counts as being written, which is another reason.
        let (id, status) = until("the reason in the status", TIMEOUT, || {
            let id = back_up(node, DB)?;
            let status = node.jaco(&["status", "shop"])?.exits(0)?.stdout;
            ensure!(status.contains("without the data of files, because"), "{status}");
            Ok(status.contains("do not fit into").then_some((id, status)))
        })?;
        ensure!(!status.contains("the data of db"), "{status}");
        backup_has_rows(node, &id, "covered")?;
        ensure!(backups(node, "shop/files")?.is_empty(), "a backup has the large volume");

        shop.set_version(c, "2")?;
        let applied = node.jaco(&["apply", &shop.save()?])?.exits(0)?;
        ensure!(applied.stderr.contains("lacks the data of files, because"), "{applied:?}");
        let sizes = disk.local_backups()?.into_iter().flat_map(fs::metadata).map(|file| file.len());
        let bytes: u64 = sizes.sum();
        ensure!(bytes < DISK_BYTES / 100, "the local backups take {bytes} bytes");
        Ok(())
    })
}

#[test]
fn a_filling_disk_loses_local_backups_and_retired_data_before_a_service_suffers() -> Result<()> {
    with_cluster("filling-disk", 2, 0, |c| {
        let disk = OnlyDisk::mount(c.node_mut(SMALL))?;
        c.form("filling-disk", 2)?;
        let mut shop = Shop::new(c)?;
        for service in ["db", "files", "app"] {
            shop.pin(service, c.node(SMALL));
            shop.compose["services"][service]["x-jaco"] =
                json!({ "on_node_loss": { "action": "wait" } });
        }
        shop.apply(c.node(LEADER))?;
        write_data(c, "live")?;
        back_up(c.node(LEADER), DB)?;
        let (preview, retired) = retire_preview(c, &shop)?;
        let containers = c.start_times("shop")?;

        local_backups_go_without_a_leader(c, &disk)?;
        ensure!(engine_volumes(c.node(SMALL))?.contains(&retired), "{retired} has gone too early");
        the_retired_deployment_goes(c, &disk, &preview, &retired)?;

        has_data(c, "live")?;
        write_data(c, "there is room")?;
        ensure!(c.start_times("shop")? == containers, "a container was replaced or restarted");
        let events = c.node(LEADER).ok(&["events"])?;
        ensure!(!events.to_string().contains("disk_pressure"), "{events:#}");
        Ok(())
    })
}

/// Deploys and deletes `preview`. Returns its project, and the engine's name of its retired volume.
fn retire_preview(c: &Cluster, shop: &Shop) -> Result<(Stack, String)> {
    let leader = c.node(LEADER);
    let db = probe(json!({
        "image": shop.compose["services"]["db"]["image"],
        "volumes": ["data:/data"],
        "deploy": { "placement": c.node(SMALL).placement() },
    }));
    let compose = json!({ "services": { "db": db }, "volumes": { "data": {} } });
    let preview = leader.deploy("preview", compose)?;
    leader.ok(&["--yes", "down", "preview", "--volumes"])?;
    let retired = Value::Array(retired_volumes(leader)?);
    let volume = only(&retired)?["name"].as_str().context("no name")?;
    Ok((preview, volume.to_owned()))
}

fn local_backups_go_without_a_leader(c: &mut Cluster, disk: &OnlyDisk) -> Result<()> {
    c.node_mut(LEADER).daemon().stop()?;
    until_true("the loss of the leader", TIMEOUT, || {
        Ok(!c.node(SMALL).view()?["leader"].is_string())
    })?;
    ensure!(!disk.local_backups()?.is_empty(), "there is no local backup");
    disk.fill(c.node(SMALL), TOO_FULL_FOR_BACKUPS_PERMILLE)?;
    until_true("the removal of the local backups", TIMEOUT, || {
        // The listing fails if it meets a directory that is being removed.
        Ok(disk.local_backups().is_ok_and(|files| files.is_empty()))
    })?;

    c.node_mut(LEADER).daemon().start_again()?;
    c.healthy(&[LEADER, SMALL])?;
    await_event_of_shortage(c.node(LEADER), "local_backup_lost")?;
    ensure!(backups(c.node(LEADER), DB)?.is_empty(), "a removed backup is listed");
    Ok(())
}

fn the_retired_deployment_goes(
    c: &Cluster,
    disk: &OnlyDisk,
    preview: &Stack,
    volume: &str,
) -> Result<()> {
    let leader = c.node(LEADER);
    let small = c.node(SMALL);
    disk.fill(small, TOO_FULL_FOR_RETIRED_PERMILLE)?;
    await_event_of_shortage(leader, "retired_volumes_lost")?;
    let left = engine_volumes(small)?;
    ensure!(left.iter().all(|name| name != volume), "the engine still has {volume}");
    let error = leader.fails(1, &["apply", &preview.path(), "--restore-from", "@local"])?;
    ensure!(error.to_string().contains("it has lost jaco_preview_data"), "{error:#}");
    Ok(())
}

fn await_event_of_shortage(node: &Node, kind: &str) -> Result<()> {
    let is_meant =
        |event: &Value| event["to"] == kind && event.to_string().contains("short of space");
    until_true(kind, TIMEOUT, || Ok(list(&node.ok(&["events"])?)?.iter().any(is_meant)))
}

/// A disk with the directories of both the engine and the daemon, as most hosts have it.
struct OnlyDisk(SmallDisk);

impl OnlyDisk {
    /// The node must be no member yet. Its engine may lose its images.
    fn mount(node: &mut Node) -> Result<OnlyDisk> {
        node.daemon().kill()?;
        let disk = OnlyDisk(node.host().small_engine_disk(DISK_BYTES)?);
        let directory = disk.daemon_directory();
        fs::create_dir(&directory)?;
        chown(&directory, Some(SERVICE_USER), Some(SERVICE_USER))?;
        let bind = format!("mount --bind {} {}", directory.display(), node.daemon_dir().display());
        node.host().run_script(&bind)?;
        node.daemon().start_again()?;
        Ok(disk)
    }

    fn local_backups(&self) -> Result<Vec<PathBuf>> {
        files_below(&self.daemon_directory().join("local-backups"))
    }

    /// Adds a file that fills it so far. [`SmallDisk::fill_but`] would fill it whole for a moment.
    fn fill(&self, node: &Node, permille: u64) -> Result<()> {
        let measure = format!("df --block-size=1 --output=used,avail {}", self.0.path().display());
        let table = node.host().run_script(&measure)?;
        let numbers = table.split_whitespace().filter_map(|word| word.parse::<u64>().ok());
        let numbers = Vec::from_iter(numbers);
        let [used, available] = <[u64; 2]>::try_from(numbers).ok().context(table)?;
        let wanted = (used + available) / 1_000 * permille;
        let bytes = wanted.checked_sub(used).context("the disk is too full already")?;
        let filler = self.0.path().join(format!("filler-{permille}"));
        node.host()
            .run_script(&format!("fallocate --length {bytes} {}", filler.display()))
            .map(drop)
    }

    fn daemon_directory(&self) -> PathBuf {
        self.0.path().join("jaco")
    }
}
