//! Standbys in a cluster that has lost its majority.

use anyhow::{Context, Result, ensure};
use jaco_it::data::standbys;
use jaco_it::{Runbook, now, row_of, with_disks};
use jaco_lab::ledger::Database;
use jaco_lab::{until, until_true};

use crate::{HOLDER, PRIMARY, THIRD, open, protect};

/// The node without a vote in a cluster of four.
const LEARNER: usize = 3;

#[test]
fn the_second_of_two_nodes_takes_over_from_the_only_voter() -> Result<()> {
    with_disks("standby-pair", 2, 2, |c| {
        Database::Postgres.import(c.lab())?;
        let mut bank = open(c, "bank", Database::Postgres)?;
        let standby = protect(c, &mut bank, "auto", HOLDER)?;
        ensure!(standby["auto_off"] == "the cluster has fewer than three voters", "{standby:#}");
        let voter = c.node(PRIMARY).name().to_owned();
        let promote = ["--yes", "promote", "--lost", &voter];
        ensure!(c.node(HOLDER).fails(1, &promote)?["code"] == "conflict");

        c.lose(PRIMARY)?;
        let refusal = until("the loss of the majority", standbys::TIMEOUT, || {
            let refusal = c.node(HOLDER).fails(1, &promote)?;
            Ok((refusal["code"] == "quorum_lost").then_some(refusal))
        })?;
        bank.accept_loss(standbys::time(c.node(HOLDER), &bank)?..now());
        for command in ["jaco cluster recover".to_owned(), format!("jaco promote --lost {voter}")] {
            ensure!(refusal.to_string().contains(&command), "{refusal:#}");
        }
        let manual = Runbook::new()?;
        manual.shell(c, HOLDER, "jaco --yes cluster recover --confirm standby-pair")?.exits(0)?;
        c.node(HOLDER).ok(&promote)?;
        standbys::await_start(c.node(HOLDER), &bank)?;

        c.bring_back(PRIMARY)?;
        c.supervise("a standby on the old node", |c| {
            Ok(standbys::copies(c.node(HOLDER), &bank, "standby")?.pop())
        })?;
        standbys::await_copy(c.node(PRIMARY), &bank, "diverged")?;
        standbys::await_refresh(c.node(HOLDER), &bank)?;
        bank.is_whole_on(c, HOLDER)
    })
}

#[test]
fn a_standby_is_refreshed_without_a_leader() -> Result<()> {
    with_disks("standby-minority", 4, 4, |c| {
        let view = c.node(PRIMARY).view()?;
        ensure!(row_of(&view, c.node(LEARNER).name())["suffrage"] != "voter", "{view:#}");
        Database::Sqlite.import(c.lab())?;
        let mut bank = open(c, "bank", Database::Sqlite)?;
        protect(c, &mut bank, "manual", LEARNER)?;

        for voter in [HOLDER, THIRD] {
            c.node_mut(voter).daemon().kill()?;
        }
        until_true("the loss of the leader", standbys::TIMEOUT, || {
            Ok(c.node(LEARNER).view()?["leader"].is_null())
        })?;
        standbys::await_refresh(c.node(LEARNER), &bank)?;
        // A new stream needs no leader either.
        c.node_mut(LEARNER).daemon().kill_and_restart()?;
        standbys::await_refresh(c.node(PRIMARY), &bank).context("after a restart")?;
        let status = c.node(LEARNER).jaco(&["status"])?.stdout;
        ensure!(status.contains("standby on node-4, as of "), "{status}");

        c.lose(PRIMARY)?;
        bank.accept_loss(standbys::time(c.node(LEARNER), &bank)?..now());
        for voter in [HOLDER, THIRD] {
            c.node_mut(voter).daemon().start_again()?;
        }
        c.await_down(PRIMARY, LEARNER)?;
        c.node(LEARNER).ok(&["--yes", "promote", &bank.group()])?;
        c.bring_back(PRIMARY)?;
        bank.is_whole_on(c, LEARNER)
    })
}
