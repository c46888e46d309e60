//! [`Assignment`]: has the provider send the packets for the address to this host.
//!
//! | from | event | to |
//! |---|---|---|
//! | waiting | the time has come, and there is a leader | confirming |
//! | confirming | the state is current and still names this node | running |
//! | confirming | it may be old | waiting |
//! | running | the command ends | waiting, for the next address or the next round |
//!
//! A node that returns from a partition has a leader before it has the log. Without the
//! confirmation, its overdue command would take the address from its successor.

use crate::Effect;
use crate::settings::{
    COMMAND_FAILURES, COMMAND_FIRST_REPEAT, COMMAND_REPEAT, COMMAND_RETRY, PROPOSAL_RETRY,
};
use crate::turn::Turn;
use jaco_kit_core::{Mono, OpId};
use jaco_model::spec::EntryAddress;
use jaco_model::{NodeName, WallMs};
use std::net::IpAddr;

/// The runs of `entry.command` for one address while this node holds it.
#[derive(Debug)]
pub(crate) struct Assignment {
    pub(crate) address: EntryAddress,
    /// The time at which the state named this node.
    pub(crate) since: WallMs,
    /// The command line for each address. A round runs them in turn.
    commands: Vec<Vec<String>>,
    next: usize,
    phase: Phase,
    has_succeeded: bool,
    failures: u32,
    /// The outcome to report. Further failures do not change it, because their output may differ.
    pub(crate) outcome: Option<Result<(), String>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Waiting(Mono),
    Confirming(OpId),
    Confirmed,
    Running(OpId),
}

impl Assignment {
    pub(crate) fn new(
        command: &[String],
        address: EntryAddress,
        host: &NodeName,
        since: WallMs,
    ) -> Assignment {
        let with_arguments = |one: IpAddr| [command, &[one.to_string(), host.to_string()]].concat();
        Assignment {
            address,
            since,
            commands: address.all().map(with_arguments).collect(),
            next: 0,
            phase: Phase::Waiting(Mono::default()),
            has_succeeded: false,
            failures: 0,
            outcome: None,
        }
    }

    pub(crate) fn advance(&mut self, turn: &mut Turn<'_>) {
        match self.phase {
            Phase::Waiting(until) => {
                if turn.has_leader() && turn.has_reached(until) {
                    self.phase = Phase::Confirming(turn.start(|op| Effect::ConfirmState { op }));
                }
            }
            Phase::Confirmed if turn.has_leader() => {
                let command = self.commands[self.next].clone();
                self.phase = Phase::Running(turn.start(|op| Effect::RunCommand { op, command }));
            }
            Phase::Confirmed => self.phase = Phase::Waiting(turn.now.mono),
            Phase::Confirming(_) | Phase::Running(_) => {}
        }
    }

    pub(crate) fn state_confirmed(&mut self, now: Mono, op: OpId, is_current: bool) {
        if self.phase == Phase::Confirming(op) {
            self.phase = if is_current {
                Phase::Confirmed
            } else {
                Phase::Waiting(now.plus(PROPOSAL_RETRY))
            };
        }
    }

    pub(crate) fn finished(&mut self, now: Mono, op: OpId, result: &Result<(), String>) {
        if self.phase != Phase::Running(op) {
            return;
        }
        if let Err(cause) = result {
            self.failures = self.failures.saturating_add(1);
            if self.failures == COMMAND_FAILURES {
                self.outcome = Some(Err(cause.clone()));
            }
            self.phase = Phase::Waiting(now.plus(COMMAND_RETRY));
            return;
        }
        self.next = (self.next + 1) % self.commands.len();
        if self.next > 0 {
            self.phase = Phase::Waiting(now);
            return;
        }
        let pause = if self.has_succeeded { COMMAND_REPEAT } else { COMMAND_FIRST_REPEAT };
        self.phase = Phase::Waiting(now.plus(pause));
        self.has_succeeded = true;
        self.failures = 0;
        self.outcome = Some(Ok(()));
    }
}
