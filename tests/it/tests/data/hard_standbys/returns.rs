//! A host returns without the data that it had, and no standby is overwritten.
//!
//! | deployment | its volume returns |
//! |---|---|
//! | `empty` | as a new, empty directory |
//! | `missing` | not at all |
//! | `older` | from an image of the disk, as does the daemon's own directory |

use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context, Result, ensure};
use jaco_it::data::bank::Bank;
use jaco_it::data::standbys;
use jaco_it::{Cluster, now, with_disks};
use jaco_lab::ledger::Database;
use jaco_lab::until_true;

use crate::{HOLDER, NODES, PRIMARY, THIRD, copy_entries, open, protect, volume_of};

/// A directory as it was earlier.
struct Image {
    directory: PathBuf,
    saved: PathBuf,
}

#[test]
fn a_standby_survives_a_primary_that_returns_empty_or_older() -> Result<()> {
    with_disks("standby-returns", 3, 3, |c| {
        Database::Postgres.import(c.lab())?;
        let mut older = deploy(c, "older")?;
        let older_volume = volume_of(c, &older)?;
        let mut empty = deploy(c, "empty")?;
        let empty_files = volume_of(c, &empty)?.join("_data");
        let mut missing = deploy(c, "missing")?;
        let missing_volume = volume_of(c, &missing)?;
        let images = take_images(c, &older_volume)?;
        for bank in [&older, &empty, &missing] {
            bank.is_whole_on(c, PRIMARY).context("after a reboot")?;
            standbys::await_refresh(c.node(THIRD), bank)?;
            ensure!(standbys::copies(c.node(THIRD), bank, "diverged")?.is_empty());
        }

        c.lose(PRIMARY)?;
        c.await_down(PRIMARY, THIRD)?;
        let lost_at = now();
        for bank in [&mut older, &mut empty, &mut missing] {
            bank.accept_loss(standbys::time(c.node(THIRD), bank)?..lost_at);
        }
        images.iter().try_for_each(Image::restore)?;
        fs::remove_dir_all(&empty_files)?;
        fs::create_dir(&empty_files)?;
        fs::remove_dir_all(&missing_volume)?;
        bring_back_with_older_raft_log(c)?;

        for bank in [&mut older, &mut empty] {
            goes_on_from_diverged_standby(c, bank, lost_at).context(bank.name())?;
        }
        waits_for_its_promotion(c, &missing).context("missing")
    })
}

fn deploy(c: &Cluster, name: &'static str) -> Result<Bank> {
    let mut bank = open(c, name, Database::Postgres)?;
    protect(c, &mut bank, "manual", HOLDER)?;
    Ok(bank)
}

/// Saves a volume and the daemon's directory while the host is off.
fn take_images(c: &mut Cluster, volume: &Path) -> Result<[Image; 2]> {
    c.lose(PRIMARY)?;
    let node = c.node(PRIMARY);
    let store = node.host().data_dir();
    let images = [
        Image::take(volume, store.join("image-of-volume"))?,
        Image::take(&node.daemon_dir(), store.join("image-of-daemon"))?,
    ];
    c.await_down(PRIMARY, THIRD)?;
    c.bring_back(PRIMARY)?;
    c.healthy(&NODES)?;
    Ok(images)
}

/// The daemon ends once it finds that its log lacks entries, and systemd would start it again. The next
/// one rejoins by itself. Only the leader that has sent those entries can show the daemon that they are
/// missing, so after an election the node just catches up.
fn bring_back_with_older_raft_log(c: &mut Cluster) -> Result<()> {
    let index = c.node(THIRD).raft_index()?;
    let node = c.node_mut(PRIMARY);
    node.host().power_on()?;
    node.daemon().spawn()?;
    until_true("the daemon to end or to catch up", standbys::TIMEOUT, || {
        let has_ended = node.daemon().exit_code()?.is_some();
        Ok(has_ended || node.raft_index().is_ok_and(|own| own >= index))
    })?;
    node.start_if_stopped()?;
    c.healthy(&NODES).map(drop)
}

fn goes_on_from_diverged_standby(c: &Cluster, bank: &mut Bank, lost_at: SystemTime) -> Result<()> {
    let holder = c.node(HOLDER);
    let kept = standbys::await_copy(holder, bank, "diverged")?;
    // The other data gets a standby of its own, on the same node.
    let new = standbys::await_copy(holder, bank, "standby")?;
    ensure!(new["copy"] != kept["copy"], "{new:#} {kept:#}");
    let number = kept["copy"].to_string();
    let group = bank.group();
    let promote = ["--yes", "promote", &group, "--copy", &number, "--node", holder.name(), "-d"];
    holder.ok(&promote)?;
    standbys::await_stop(c.node(PRIMARY), bank)?;
    // These commits went to the other data.
    bank.accept_loss(lost_at..now());
    standbys::await_start(holder, bank)?;
    bank.is_whole_on(c, HOLDER)
}

fn waits_for_its_promotion(c: &Cluster, bank: &Bank) -> Result<()> {
    let holder = c.node(HOLDER);
    let replica = format!("{}-db-0", bank.name());
    holder.replica_until(&replica, standbys::TIMEOUT, |row| row["code"] == "volume_waiting")?;
    ensure!(!standbys::runs_on(c.node(PRIMARY), bank)?, "it has started without its data");
    let operation = holder.ok(&["--yes", "promote", &bank.group()])?;
    ensure!(operation["kind"] == "promotion", "{operation:#}");
    bank.is_whole_on(c, HOLDER)
}

impl Image {
    fn take(directory: &Path, saved: PathBuf) -> Result<Image> {
        copy_entries(directory, &saved)?;
        Ok(Image { directory: directory.to_owned(), saved })
    }

    /// The root of a volume's files keeps its inode and its birth time, as in an image of a disk.
    fn restore(&self) -> Result<()> {
        remove_entries(&self.directory)?;
        copy_entries(&self.saved, &self.directory)
    }
}

/// Empties a directory, but for an empty `_data`.
fn remove_entries(directory: &Path) -> Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_name() == "_data" {
            remove_entries(&entry.path())?;
        } else if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())?;
        } else {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}
