//! One move of the bank's database that is held in a phase, so that a fault is sure to meet it.
//!
//! | phase | held by |
//! |---|---|
//! | `waiting` | a frozen engine on the old node, which must list the volumes |
//! | `filling` | ballast on a slow link |
//! | `stopping` | a frozen main process of PostgreSQL, whose session goes on committing |
//! | `finishing` | ballast that is written during `stopping`, on a slow link |
//! | `switched` | the frozen agent that must mark the copy on the new node |

use anyhow::{Context, Result, ensure};
use jaco_it::data::bank::Bank;
use jaco_it::data::moves::{self, Ballast, await_phase};
use jaco_it::{Cluster, Node};
use jaco_lab::ContainerProcess;
use jaco_lab::ledger::Commit;
use serde_json::{Value, json};

/// The phases of a move before its end, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    Waiting,
    Filling,
    Stopping,
    Finishing,
    Switched,
}

impl Phase {
    /// Returns true while the agents that run the passes exist.
    pub(crate) fn has_passes(self) -> bool {
        (Phase::Filling..=Phase::Finishing).contains(&self)
    }

    fn name(self) -> &'static str {
        match self {
            Phase::Waiting => "waiting",
            Phase::Filling => "filling",
            Phase::Stopping => "stopping",
            Phase::Finishing => "finishing",
            Phase::Switched => "switched",
        }
    }
}

/// The nodes of a move.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Roles {
    pub(crate) old: usize,
    pub(crate) new: usize,
    /// The node that takes no part. The test follows the move there.
    pub(crate) third: usize,
}

/// A move that has begun.
pub(crate) struct Trial {
    pub(crate) roles: Roles,
    pub(crate) phase: Phase,
    id: u64,
    server: ContainerProcess,
    ballast: Option<Ballast>,
    earlier_commits: usize,
}

impl Trial {
    /// Begins a move, and holds it in `phase` until [`Trial::release`].
    pub(crate) fn hold(
        c: &Cluster,
        bank: &Bank,
        roles: Roles,
        phase: Phase,
        max_downtime_s: u64,
    ) -> Result<Trial> {
        let old = c.node(roles.old).host();
        let new = c.node(roles.new).host();
        let server = moves::server(old)?;
        let earlier_commits = bank.commits().len();
        let ballast = (phase == Phase::Filling).then(|| Ballast::load(old, new)).transpose()?;
        if phase >= Phase::Stopping {
            server.pause();
        }
        // The command line would return too late to meet `waiting`.
        let request =
            json!({ "service": "db", "to": new.name(), "max_downtime_ms": max_downtime_s * 1000 });
        let begun = c.node(roles.third).api().post("/v1/deployments/bank/moves", &request)?;
        let id = begun["id"].as_u64().context("no id")?;
        let mut trial = Trial { roles, phase, id, server, ballast, earlier_commits };
        match phase {
            Phase::Waiting => old.pause_engine()?,
            Phase::Filling => Ballast::await_transfer(new)?,
            Phase::Stopping | Phase::Finishing | Phase::Switched => trial.advance(c)?,
        }
        Ok(trial)
    }

    /// Leads the move through `stopping` and the later phases, as far as its own.
    fn advance(&mut self, c: &Cluster) -> Result<()> {
        let old = c.node(self.roles.old).host();
        let new = c.node(self.roles.new).host();
        await_phase(self.observer(c), self.id, Phase::Stopping.name())?;
        if self.phase == Phase::Stopping {
            return Ok(());
        }
        self.ballast = Some(Ballast::load(old, new)?);
        self.server.resume();
        await_phase(self.observer(c), self.id, Phase::Finishing.name())?;
        Ballast::await_transfer(new)?;
        if self.phase == Phase::Finishing {
            return Ok(());
        }
        let marker = moves::agents(new).into_iter().find(|agent| !moves::runs_passes(agent));
        marker.context("no agent waits to mark the copy")?.pause();
        new.restore_bandwidth()?;
        await_phase(self.observer(c), self.id, Phase::Switched.name())
    }

    /// Checks that the move is in its phase at this moment.
    pub(crate) fn is_held(&self, c: &Cluster) -> Result<()> {
        let operation = moves::operation(self.observer(c), self.id)?;
        ensure!(operation["phase"] == self.phase.name(), "the phase was missed: {operation:#}");
        Ok(())
    }

    /// Lets the move go on.
    pub(crate) fn release(&self, c: &Cluster) -> Result<()> {
        if self.phase == Phase::Stopping {
            self.server.resume();
        }
        c.node(self.roles.old).host().resume_engine()?;
        let new = c.node(self.roles.new).host();
        moves::agents(new).iter().for_each(ContainerProcess::resume);
        new.restore_bandwidth()
    }

    /// Waits for the end of the move, and returns it.
    pub(crate) fn await_end(&self, c: &Cluster) -> Result<Value> {
        moves::await_end(self.observer(c), self.id)
    }

    /// Checks that the database is whole on the node that the result names, and that nothing is left.
    /// Prints a row of the table of outcomes, and returns the move.
    pub(crate) fn conclude(self, c: &Cluster, bank: &Bank, fault: &str) -> Result<Value> {
        let ended = self.await_end(c)?;
        let has_succeeded = ended["phase"] == "succeeded";
        let home = if has_succeeded { self.roles.new } else { self.roles.old };
        c.healthy(&[0, 1, 2])?;
        // A node that was away may only now replace the container that the move has told to stop.
        self.observer(c).ok(&["wait", "bank"])?;
        bank.is_whole_on(c, home).with_context(|| format!("after {ended:#}"))?;
        if let Some(ballast) = &self.ballast {
            ballast.is_on(c.node(home).host())?;
        }
        moves::nothing_is_left(c)?;
        let commits = bank.commits();
        println!(
            "| {:9} | {fault:25} | {:17} | {} node | {:4.1} s without a commit | 0 of {:5} lost |",
            self.phase.name(),
            ended["error"]["code"].as_str().unwrap_or("succeeded"),
            if has_succeeded { "new" } else { "old" },
            Commit::longest_gap(&commits[self.earlier_commits - 1..]).as_secs_f64(),
            commits.len(),
        );
        Ok(ended)
    }

    fn observer<'a>(&self, c: &'a Cluster) -> &'a Node {
        c.node(self.roles.third)
    }
}
