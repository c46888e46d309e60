//! PostgreSQL with `standby: sync` loses no commit in an upgrade, nor with its host. `hard_sync` has
//! the other faults.

use anyhow::{Context, Result, ensure};
use jaco_it::data::bank::Bank;
use jaco_it::data::standbys;
use jaco_it::data::sync::{self, HOLDER, Loss, NODES, PRIMARY, THIRD, with_three_nodes};
use jaco_it::{Cluster, Node, jaco_binary, row_of};
use jaco_lab::ledger::Database;
use jaco_lab::{Release, until, until_true};

const VERSION: &str = concat!("v", env!("CARGO_PKG_VERSION"));

#[test]
fn a_database_in_sync_on_release_0_9_is_upgraded_and_loses_no_commit_with_its_host() -> Result<()> {
    let new = jaco_binary()?;
    with_three_nodes(&Release::LAST.binary()?, "sync-upgrade", |c| {
        let bank = sync::open(c, Database::Postgres)?;
        let containers = c.start_times("bank")?;
        // The leader comes last, as in `jaco cluster upgrade`.
        for node in [HOLDER, THIRD, PRIMARY] {
            c.node_mut(node).daemon().restart_as(&new)?;
            c.node_mut(node).set_client(&new);
            c.healthy(&NODES)?;
            let name = c.node(node).name();
            until_true(&format!("the new version on {name}"), standbys::TIMEOUT, || {
                Ok(row_of(&c.node(THIRD).view()?, name)["version"] == VERSION)
            })?;
            // If the restart ends sync, commits resume only after that, so the status is not stale.
            bank.writer().await_more()?;
            sync::await_entry(c).with_context(|| format!("after the upgrade of {name}"))?;
        }
        c.raise_level()?;
        let now = c.start_times("bank")?;
        ensure!(now == containers, "{containers:#?} became {now:#?}");
        the_host_is_lost_and_returns(c, &bank)
    })
}

fn the_host_is_lost_and_returns(c: &mut Cluster, bank: &Bank) -> Result<()> {
    sync::await_entry(c)?;
    let status = c.node(THIRD).jaco(&["status"])?.exits(0)?.stdout;
    ensure!(status.contains("bank/db: standby on node-2, in sync"), "{status}");
    bank.writer().await_more()?;
    await_metrics(c.node(PRIMARY))?;

    let takeover = Loss::PowerCut.inflict(c, bank).context("the takeover")?.check()?;
    let return_time = Loss::PowerCut.repair(c).context("the return of the old host")?;
    println!("{takeover:.1?}, in sync {return_time:.1?} after the return");

    // The old copy has become the standby, so nothing is left for the user to do.
    for role in ["retired", "diverged"] {
        let copies = standbys::copies(c.node(THIRD), bank, role)?;
        ensure!(copies.is_empty(), "{copies:#?}");
    }
    bank.is_whole_on(c, HOLDER)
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
