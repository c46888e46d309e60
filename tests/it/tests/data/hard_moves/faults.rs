//! A process is killed, or the link is cut, in each phase of a move. The move goes on by itself,
//! unless one of its nodes is declared down while the service is stopped.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::data::bank::{Bank, GROUP, Storage};
use jaco_it::data::moves::{TIMEOUT, agents, runs_passes, with_one_server};
use jaco_it::{ALL, Cluster, pause, with_cluster};
use jaco_lab::ledger::Database;
use jaco_lab::{Host, until_every};
use serde_json::Value;

use crate::trial::{Phase, Roles, Trial};

/// The default of `--max-downtime`.
const MAX_DOWNTIME_S: u64 = 60;

/// The time that systemd takes to start a daemon again.
const RESTART_TIME: Duration = Duration::from_secs(1);

/// Longer than the detection of a failed node.
const CUT_TIME: Duration = Duration::from_secs(6);

#[derive(Clone, Copy, Debug)]
enum Fault {
    OldDaemon,
    NewDaemon,
    OldAgent,
    NewAgent,
    Leader,
    CutLink,
}

impl Fault {
    const ALL: [Fault; 6] = [
        Fault::OldDaemon,
        Fault::NewDaemon,
        Fault::OldAgent,
        Fault::NewAgent,
        Fault::Leader,
        Fault::CutLink,
    ];

    fn text(self) -> &'static str {
        match self {
            Fault::OldDaemon => "kill -9 of the old daemon",
            Fault::NewDaemon => "kill -9 of the new daemon",
            Fault::OldAgent => "kill -9 of the old agent",
            Fault::NewAgent => "kill -9 of the new agent",
            Fault::Leader => "kill -9 of the leader",
            Fault::CutLink => "a cut link",
        }
    }
}

/// No agent runs in this phase.
#[test]
fn a_move_survives_faults_while_waiting() -> Result<()> {
    use Fault::{CutLink, Leader, NewDaemon, OldDaemon};
    survives(Phase::Waiting, &[OldDaemon, NewDaemon, Leader, CutLink])
}

#[test]
fn a_move_survives_faults_while_filling() -> Result<()> {
    survives(Phase::Filling, &Fault::ALL)
}

#[test]
fn a_move_survives_faults_while_stopping() -> Result<()> {
    survives(Phase::Stopping, &Fault::ALL)
}

#[test]
fn a_move_survives_faults_while_finishing() -> Result<()> {
    survives(Phase::Finishing, &Fault::ALL)
}

/// The agents are those that mark the copies.
#[test]
fn a_move_survives_faults_after_its_switch() -> Result<()> {
    survives(Phase::Switched, &Fault::ALL)
}

#[test]
fn a_link_that_stays_cut_returns_the_service_to_its_old_node() -> Result<()> {
    with_bank(|c, bank| {
        // The client must still reach the old node.
        let roles = Roles { old: 0, new: 1, third: 2 };
        make_leader(c, roles.third)?;
        let trial = Trial::hold(c, bank, roles, Phase::Finishing, 25)?;
        inject(c, &trial, Fault::CutLink)?;
        trial.release(c)?;
        let ended = trial.await_end(c)?;
        ensure!(ended["error"]["code"] == "downtime_too_long", "{ended:#}");
        bank.is_whole_on(c, roles.old).context("while the link is cut")?;
        c.lab().heal()?;
        trial.conclude(c, bank, "a link that stays cut").map(drop)
    })
}

fn with_bank(test: impl FnOnce(&mut Cluster, &Bank) -> Result<()>) -> Result<()> {
    with_cluster("move-faults", 3, 3, |c| {
        with_one_server(c, |c| {
            let mut bank = Bank::open(c, Database::Postgres, Storage::Volume, 5)?;
            // A fault could hit the agent of a local backup instead of the move's.
            bank.compose["x-jaco"]["backup"] = false.into();
            bank.apply(c)?;
            // Each node imports the image of its agents, which can outlast a request of the test.
            c.node(0).ok(&["move", GROUP, "--dry-run"])?;
            test(c, &bank)
        })
    })
}

fn survives(phase: Phase, faults: &[Fault]) -> Result<()> {
    with_bank(|c, bank| {
        for fault in faults {
            let survived = move_under(c, bank, phase, *fault);
            survived.with_context(|| format!("{} in {phase:?}", fault.text()))?;
        }
        Ok(())
    })
}

fn move_under(c: &mut Cluster, bank: &Bank, phase: Phase, fault: Fault) -> Result<()> {
    let roles = choose_roles(c, bank)?;
    let trial = Trial::hold(c, bank, roles, phase, MAX_DOWNTIME_S)?;
    inject(c, &trial, fault)?;
    trial.release(c)?;
    recover(c, roles, fault)?;
    let ended = trial.conclude(c, bank, fault.text())?;
    let is_stopped = matches!(phase, Phase::Stopping | Phase::Finishing);
    let is_lost = is_stopped && has_lost_killed_node(c, roles, fault, &ended);
    ensure!(ended["phase"] == "succeeded" || is_lost, "{ended:#}");
    Ok(())
}

/// Returns true if the move has failed because its killed daemon was declared down. On a busy
/// machine, a daemon can take that long to start.
fn has_lost_killed_node(c: &Cluster, roles: Roles, fault: Fault, ended: &Value) -> bool {
    let killed = match fault {
        Fault::OldDaemon => roles.old,
        Fault::NewDaemon => roles.new,
        Fault::OldAgent | Fault::NewAgent | Fault::Leader | Fault::CutLink => return false,
    };
    let error = &ended["error"];
    error["code"] == "node_lost" && error["details"]["host"] == c.node(killed).name()
}

/// Returns roles in which the leader is the third node.
fn choose_roles(c: &mut Cluster, bank: &Bank) -> Result<Roles> {
    let old = bank.home(c)?;
    let third = elect(c, |leader| leader != old)?;
    let new = ALL.into_iter().find(|node| ![old, third].contains(node)).context("no new node")?;
    Ok(Roles { old, new, third })
}

fn make_leader(c: &mut Cluster, node: usize) -> Result<()> {
    elect(c, |leader| leader == node).map(drop)
}

/// Kills each leader until one fits, and returns that one. A leader that stops in order would always
/// choose the same successor.
fn elect(c: &mut Cluster, fits: impl Fn(usize) -> bool) -> Result<usize> {
    until_every("a leader that fits", TIMEOUT, Duration::ZERO, || {
        let leader = c.healthy(&ALL)?;
        if fits(leader) {
            return Ok(Some(leader));
        }
        c.node_mut(leader).daemon().kill()?;
        c.leader(&others(leader))?;
        c.node_mut(leader).daemon().start_again()?;
        Ok(None)
    })
}

fn others(node: usize) -> Vec<usize> {
    ALL.into_iter().filter(|other| *other != node).collect()
}

fn inject(c: &mut Cluster, trial: &Trial, fault: Fault) -> Result<()> {
    let Roles { old, new, third } = trial.roles;
    trial.is_held(c)?;
    match fault {
        Fault::OldDaemon => c.node_mut(old).daemon().kill(),
        Fault::NewDaemon => c.node_mut(new).daemon().kill(),
        Fault::OldAgent => kill_agent(c, trial, c.node(old).host()),
        Fault::NewAgent => kill_agent(c, trial, c.node(new).host()),
        Fault::Leader => {
            ensure!(c.agreed_leader(&[third]) == Some(third), "the leader has changed");
            c.node_mut(third).daemon().kill()
        }
        Fault::CutLink => c.lab().cut(c.node(old).name(), c.node(new).name()),
    }
}

/// Kills the agent that does the work of the phase on this host. One with a short task is caught as
/// it starts.
fn kill_agent(c: &Cluster, trial: &Trial, host: &Host) -> Result<()> {
    let agent = until_every("an agent", TIMEOUT, Duration::from_millis(1), || {
        Ok(agents(host).into_iter().find(|agent| runs_passes(agent) == trial.phase.has_passes()))
    })?;
    agent.pause();
    trial.is_held(c)?;
    agent.kill();
    Ok(())
}

fn recover(c: &mut Cluster, roles: Roles, fault: Fault) -> Result<()> {
    match fault {
        Fault::OldDaemon => restart(c, roles.old),
        Fault::NewDaemon => restart(c, roles.new),
        Fault::OldAgent | Fault::NewAgent => Ok(()),
        Fault::Leader => {
            c.leader(&others(roles.third))?;
            restart(c, roles.third)
        }
        Fault::CutLink => {
            pause(CUT_TIME);
            c.lab().heal()
        }
    }
}

fn restart(c: &mut Cluster, node: usize) -> Result<()> {
    pause(RESTART_TIME);
    c.node_mut(node).daemon().start_again()
}
