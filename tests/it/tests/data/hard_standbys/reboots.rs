//! The primary's host boots, and its standby is refreshed again once the service has started.

use anyhow::Result;
use jaco_it::data::standbys;
use jaco_it::with_disks;
use jaco_lab::ledger::Database;

use crate::{HOLDER, PRIMARY, THIRD, open, protect};

/// Only PostgreSQL has to show the end of its recovery. `returns` has that case.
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
