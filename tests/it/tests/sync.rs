//! PostgreSQL with `standby: sync` loses no commit with its host. `hard_sync` has the other faults.

use anyhow::{Context, Result, ensure};
use jaco_it::sync::{self, HOLDER, Loss, PRIMARY, THIRD, with_three_nodes};
use jaco_it::{Node, jaco_binary, standbys};
use jaco_lab::ledger::Database;
use jaco_lab::until;

#[test]
fn a_database_in_sync_loses_no_commit_with_its_host() -> Result<()> {
    with_three_nodes(&jaco_binary()?, "sync", |c| {
        let bank = sync::open(c, Database::Postgres)?;
        let status = c.node(THIRD).jaco(&["status"])?.exits(0)?.stdout;
        ensure!(status.contains("bank/db: standby on node-2, in sync"), "{status}");
        bank.writer().await_more()?;
        await_metrics(c.node(PRIMARY))?;

        let takeover = Loss::PowerCut.inflict(c, &bank).context("the takeover")?.check()?;
        let return_time = Loss::PowerCut.repair(c).context("the return of the old host")?;
        println!("{takeover:.1?}, in sync {return_time:.1?} after the return");

        // The old copy has become the standby, so nothing is left for the user to do.
        for role in ["retired", "diverged"] {
            let copies = standbys::copies(c.node(THIRD), &bank, role)?;
            ensure!(copies.is_empty(), "{copies:#?}");
        }
        bank.is_whole_on(c, HOLDER)
    })
}

fn await_metrics(node: &Node) -> Result<()> {
    for name in ["in_sync", "commit_delay_seconds", "takeover_seconds"] {
        let series = format!("jaco_standby_{name}{{");
        until(name, standbys::TIMEOUT, || {
            let metrics =
                String::from_utf8(node.api().request("GET", "/metrics", "text/plain", &[])?.body)?;
            Ok(metrics
                .lines()
                .find(|line| line.starts_with(&series) && !line.ends_with(" 0"))
                .map(drop))
        })?;
    }
    Ok(())
}
