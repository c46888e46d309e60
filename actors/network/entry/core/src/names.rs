//! [`Names`]: on the leader, keeps the A and AAAA records of `entry.names`, one call at a time.
//!
//! | from | event | to |
//! |---|---|---|
//! | idle | a name is due, and the state lists all wanted addresses | calling, to read |
//! | calling | the name needs a change | confirming |
//! | calling | it needs none or is foreign, or the call has failed | idle |
//! | confirming | the state is current | confirmed, and at once calling, to change |
//! | confirming | it may be old | idle |
//! | calling | other records are wanted, or the term has ended | outdated |
//! | outdated | the call ends | idle |
//!
//! A leader that was frozen still takes itself for the leader. Without the confirmation, it would
//! undo the changes of its successor.

mod comparison;
mod schedule;

use crate::settings::PROPOSAL_RETRY;
use crate::turn::{Proposer, Turn};
use crate::{Effect, Leader, ProviderCall, RecordAction, Settings};
use comparison::{Verdict, compare};
use jaco_kit_core::{Mono, OpId};
use jaco_model::address_records::AddressRecords;
use jaco_model::command::{Command, EntryChange};
use jaco_model::entity::{Entry, EntryRecords};
use jaco_model::{Fault, WallMs};
use jaco_queries::{dns_choices, own_entry_addresses, wanted_entry_records};
use jaco_state::{AcmeSettings, State};
use schedule::{Outcome, Schedule};

/// The leader's work on the records.
#[derive(Debug)]
pub(crate) struct Names {
    seed: u64,
    /// The settings of the cluster that the driver has.
    applied: AcmeSettings,
    work: Option<(Goal, Schedule)>,
    phase: Phase,
    pub(crate) proposer: Proposer,
}

/// The records that a leader wants. With each new goal, all names are compared again.
#[derive(Debug, PartialEq)]
struct Goal {
    term: u64,
    records: EntryRecords,
    provider: Result<String, Fault>,
}

#[derive(Debug, Default)]
enum Phase {
    #[default]
    Idle,
    /// A call about this name runs.
    Calling(OpId, String),
    /// That call has ended, and the next turn judges its result.
    Answered(String, Result<AddressRecords, String>),
    Confirming(OpId, ProviderCall),
    Confirmed(ProviderCall),
    /// A call for an earlier goal runs. It could undo a change that overtook it.
    Outdated(OpId),
}

impl Names {
    pub(crate) fn new(seed: u64) -> Names {
        let applied = AcmeSettings::default();
        Names { seed, applied, work: None, phase: Phase::Idle, proposer: Proposer::default() }
    }

    /// Begins anew, so that a corrected provider does not wait for the back-off of the wrong one.
    pub(crate) fn configured(&mut self, now: Mono, applied: AcmeSettings) {
        self.applied = applied;
        self.set_goal(now, None);
    }

    pub(crate) fn answered(&mut self, op: OpId, result: Result<AddressRecords, String>) {
        self.phase = match std::mem::take(&mut self.phase) {
            Phase::Calling(own, name) if own == op => Phase::Answered(name, result),
            Phase::Outdated(own) if own == op => Phase::Idle,
            other => other,
        };
    }

    pub(crate) fn state_confirmed(&mut self, now: Mono, op: OpId, is_current: bool) {
        self.phase = match std::mem::take(&mut self.phase) {
            Phase::Confirming(own, call) if own == op && is_current => Phase::Confirmed(call),
            Phase::Confirming(own, call) if own == op => {
                if let Some((_, schedule)) = &mut self.work {
                    schedule.postpone(&call.name, now.plus(PROPOSAL_RETRY));
                }
                Phase::Idle
            }
            other => other,
        };
    }

    pub(crate) fn advance(&mut self, turn: &mut Turn<'_>, state: &State, settings: &Settings) {
        let has_providers = self.applied == state.acme_settings();
        let goal = if has_providers { Goal::of(turn, state, settings) } else { None };
        self.set_goal(turn.now.mono, goal);
        let (Some((goal, schedule)), Some(entry)) = (&mut self.work, state.entry()) else { return };
        let addresses = &goal.records.addresses;
        let change = match &goal.provider {
            Err(fault) => Some(EntryChange::Fail { fault: fault.clone() }),
            Ok(_) if !addresses.is_subset(&entry.listed) => {
                Some(EntryChange::Publish { addresses: addresses.clone() })
            }
            Ok(provider) => {
                let mut step = Step { turn, state, provider, records: &goal.records, schedule };
                self.phase = step.after(std::mem::take(&mut self.phase));
                step.schedule.report(&goal.records)
            }
        };
        if let Some(change) = change.filter(|change| !is_recorded(entry, change)) {
            self.proposer.propose(turn, Command::ChangeEntry { change: Box::new(change) });
        }
    }

    fn set_goal(&mut self, now: Mono, goal: Option<Goal>) {
        if self.work.as_ref().map(|(current, _)| current) == goal.as_ref() {
            return;
        }
        self.phase = match self.phase {
            Phase::Calling(op, _) | Phase::Outdated(op) => Phase::Outdated(op),
            _ => Phase::Idle,
        };
        self.work = goal.map(|goal| {
            let schedule = Schedule::new(&goal.records.names, now, self.seed);
            (goal, schedule)
        });
    }
}

impl Goal {
    fn of(turn: &Turn<'_>, state: &State, settings: &Settings) -> Option<Goal> {
        let Leader::Me(term) = turn.leader else { return None };
        let records = wanted_entry_records(state, WallMs(turn.now.wall.0))?;
        let host = state.nodes.get(turn.me)?.name.as_str();
        let choices = dns_choices(state, &settings.dns_providers);
        let provider = state.entry_settings()?.dns_provider(host, &choices);
        Some(Goal { term, records, provider: provider.map(str::to_owned) })
    }
}

/// The facts from which the next phase follows.
struct Step<'a, 't> {
    turn: &'a mut Turn<'t>,
    state: &'a State,
    provider: &'a str,
    records: &'a EntryRecords,
    schedule: &'a mut Schedule,
}

impl Step<'_, '_> {
    fn after(&mut self, phase: Phase) -> Phase {
        match phase {
            Phase::Idle => self.read_next(),
            Phase::Answered(name, Ok(found)) => self.judge(name, found),
            Phase::Answered(name, Err(error)) => self.finish(&name, Outcome::Failed(error)),
            Phase::Confirmed(call) => self.start(call),
            Phase::Calling(..) | Phase::Confirming(..) | Phase::Outdated(_) => phase,
        }
    }

    fn read_next(&mut self) -> Phase {
        let Some((name, due)) = self.schedule.first_due() else { return Phase::Idle };
        if !self.turn.has_reached(due) {
            return Phase::Idle;
        }
        self.start(self.call(name, RecordAction::Read))
    }

    fn judge(&mut self, name: String, found: AddressRecords) -> Phase {
        match compare(&found, &self.records.addresses, &own_entry_addresses(self.state)) {
            Verdict::Right => self.finish(&name, Outcome::Right),
            Verdict::Foreign(records) => self.finish(&name, Outcome::Foreign(records)),
            Verdict::Change(to) => {
                let call = self.call(name, RecordAction::Change { from: found.addresses, to });
                Phase::Confirming(self.turn.start(|op| Effect::ConfirmState { op }), call)
            }
        }
    }

    fn finish(&mut self, name: &str, outcome: Outcome) -> Phase {
        self.schedule.finish(name, self.turn.now.mono, outcome);
        self.read_next()
    }

    fn call(&self, name: String, action: RecordAction) -> ProviderCall {
        ProviderCall { provider: self.provider.to_owned(), name, action }
    }

    fn start(&mut self, call: ProviderCall) -> Phase {
        let name = call.name.clone();
        Phase::Calling(self.turn.start(|op| Effect::CallProvider { op, call }), name)
    }
}

/// Returns true if the state already has the outcome that `change` reports.
fn is_recorded(entry: &Entry, change: &EntryChange) -> bool {
    match change {
        EntryChange::Fail { fault } => entry.names_problem.as_ref() == Some(fault),
        EntryChange::Confirm { records, conflict } => {
            entry.confirmed.as_ref() == Some(records)
                && entry.listed == records.addresses
                && entry.names_problem == *conflict
        }
        _ => false,
    }
}
