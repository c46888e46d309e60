//! The primary's host boots, and its standby is refreshed again once the service has started.

use anyhow::Result;
use jaco_it::data::standbys;
use jaco_it::with_disks;
use jaco_lab::ledger::Database;

use crate::{HOLDER, PRIMARY, THIRD, open, protect};

/// The server is sound, so it listens and sleeps again. `returns` has the same for PostgreSQL.
#[test]
fn the_standby_of_redis_is_refreshed_after_a_boot() -> Result<()> {
    with_disks("standby-reboot", 3, 3, |c| {
        Database::Redis.import(c.lab())?;
        let mut bank = open(c, "bank", Database::Redis)?;
        protect(c, &mut bank, "manual", HOLDER)?;
        c.lose(PRIMARY)?;
        c.await_down(PRIMARY, THIRD)?;
        c.bring_back(PRIMARY)?;
        standbys::await_start(c.node(PRIMARY), &bank)?;
        standbys::await_refresh(c.node(THIRD), &bank).map(drop)
    })
}

#[test]
fn a_switchover_right_after_a_boot_waits_for_the_start() -> Result<()> {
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
