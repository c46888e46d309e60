//! The primary's host boots, and its standby is refreshed again. Only a power cut leaves a copy.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};
use jaco_it::data::standbys;
use jaco_it::{Run, with_disks};
use jaco_lab::Host;
use jaco_lab::ledger::Database;

use crate::{HOLDER, PRIMARY, THIRD, open, protect};

#[test]
fn a_clean_reboot_leaves_no_copy_and_a_power_cut_waits_for_room() -> Result<()> {
    with_disks("standby-reboot", 3, 3, |c| {
        Database::Redis.import(c.lab())?;
        let mut bank = open(c, "bank", Database::Redis)?;
        protect(c, &mut bank, "manual", HOLDER)?;
        c.node_mut(PRIMARY).daemon().stop_for_shutdown()?;
        let host = c.node(PRIMARY).host();
        host.stop_engine()?;
        host.sync_disk()?;
        host.power_off()?;
        c.bring_back(PRIMARY)?;
        standbys::await_refresh(c.node(THIRD), &bank)?;
        let retired = standbys::copies(c.node(THIRD), &bank, "retired")?;
        ensure!(retired.is_empty(), "{retired:#?}");

        c.lose(PRIMARY)?;
        let filler = leave_no_room(c.node(HOLDER).host())?;
        c.bring_back(PRIMARY)?;
        standbys::await_view(c.node(THIRD), &bank, "the reason", |standby| {
            standby.to_string().contains("until the services have been ready for 10m")
        })?;
        fs::remove_file(filler)?;
        standbys::await_copy(c.node(HOLDER), &bank, "retired")?;
        standbys::await_refresh(c.node(THIRD), &bank).map(drop)
    })
}

/// Fills the host's disk to 92 %, which leaves room only for its daemon. Returns the file.
fn leave_no_room(host: &Host) -> Result<PathBuf> {
    let script = "set -- $(df -B1 --output=used,avail . | tail -1); \
                  fallocate -l $(($2 - ($1 + $2) * 8 / 100)) filler";
    let directory = host.docker_dir();
    Run::of(Command::new("sh").args(["-c", script]).current_dir(&directory))?.exits(0)?;
    Ok(directory.join("filler"))
}

#[test]
fn a_switchover_right_after_a_boot_waits_for_the_copy() -> Result<()> {
    with_disks("standby-reboot-move", 3, 3, |c| {
        Database::MariaDb.import(c.lab())?;
        let mut bank = open(c, "bank", Database::MariaDb)?;
        protect(c, &mut bank, "manual", HOLDER)?;
        c.lose(PRIMARY)?;
        c.await_down(PRIMARY, THIRD)?;
        c.bring_back(PRIMARY)?;
        bank.writer().await_more()?;
        c.node(THIRD).ok(&["--yes", "promote", &bank.group()])?;
        bank.is_whole_on(c, HOLDER)
    })
}
