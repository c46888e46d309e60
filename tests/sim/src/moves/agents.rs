//! Both agents of a move, as in `src/agent`, and the pipe between them.
//!
//! A pass goes on one message at a time, and anything can happen between two of them.

use crate::engine::Engine;
use crate::random::Random;
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_refresh::memory::Messages;
use jaco_refresh::{Demand, History, Passed, Receiver, Sender};
use jaco_volumes_core::Permission;
use jaco_wire::agent::PassKind;
use std::collections::VecDeque;

/// The refresh of some parts.
#[derive(Debug)]
pub(super) struct Refresh {
    /// The parts on the old node.
    pub(super) source: Vec<String>,
    /// The parts on the new node.
    pub(super) copy: Vec<String>,
    pub(super) purpose: Purpose,
    sender: Sender,
    receiver: Receiver,
    /// The messages on their way to the sender.
    requests: VecDeque<Vec<u8>>,
    /// The demand that the sender has yet to meet.
    demand: Option<Demand>,
    /// The messages on their way to the receiver.
    answers: VecDeque<Vec<u8>>,
    /// The time at which the point's pause began, in milliseconds since the Unix epoch.
    paused_at_ms: u64,
    /// The amounts of the last pass, or `None` while one goes on.
    pub(super) passed: Option<Passed>,
}

/// The relation of a move to the standby of its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The group wants no standby.
    Plain,
    /// The new copy must continue the history of its source.
    BesideStandby,
    /// The copy is the standby.
    ToStandby,
}

/// The old node, as its sending agent meets it.
#[derive(Debug)]
pub(super) struct Source<'a> {
    pub(super) engine: &'a mut Engine,
    /// The answer of its state to a `Pause` or a `Resume`.
    pub(super) pause: Permission,
    pub(super) now_ms: u64,
}

impl Refresh {
    pub(super) fn open(
        source: Vec<String>,
        copy: Vec<String>,
        purpose: Purpose,
        engine: &mut Engine,
        random: &mut Random,
    ) -> Result<Refresh, Fault> {
        let key = [random.next().to_le_bytes()[0]; 32];
        let receiver = engine.write_parts(&copy, |parts| match purpose {
            Purpose::ToStandby => Receiver::open_standby(parts, key),
            Purpose::Plain | Purpose::BesideStandby => Receiver::open(parts, key),
        })?;
        Ok(Refresh {
            source,
            copy,
            purpose,
            sender: Sender::default(),
            receiver,
            requests: VecDeque::new(),
            demand: None,
            answers: VecDeque::new(),
            paused_at_ms: 0,
            passed: None,
        })
    }

    pub(super) fn begin(&mut self, kind: PassKind, engine: &mut Engine) -> Result<(), Fault> {
        let pipe = Messages::default();
        engine.write_parts(&self.copy, |parts| self.receiver.begin(kind, parts, &pipe))?;
        self.requests.extend(pipe.take());
        self.passed = None;
        Ok(())
    }

    /// Lets the sender handle its next message, unless it waits for its daemon.
    pub(super) fn step_sender(&mut self, source: &mut Source<'_>) -> Result<(), Fault> {
        if self.demand.is_none()
            && let Some(request) = self.requests.pop_front()
        {
            self.demand = self.sender.receive(&request)?;
        }
        let Some(demand) = self.demand else { return Ok(()) };
        let parts = &source.engine.parts(&self.source)?;
        if demand == Demand::List(PassKind::Point) {
            self.paused_at_ms = source.now_ms;
        }
        if matches!(demand, Demand::List(PassKind::Point) | Demand::Send(PassKind::Point)) {
            if !is_granted(source.pause.clone())? {
                return Ok(());
            }
            self.check_unused(source.engine)?;
        }
        self.demand = None;
        match demand {
            Demand::List(kind) => self.sender.list(kind, parts),
            Demand::Send(kind) => {
                let pipe = Messages::default();
                let end = self.sender.send(parts, &pipe)?;
                self.answers.extend(pipe.take());
                if kind == PassKind::Point && self.purpose != Purpose::Plain {
                    let seal = self.seal(source)?;
                    self.answers.push_back(seal);
                }
                self.answers.push_back(end);
                Ok(())
            }
        }
    }

    fn seal(&self, source: &mut Source<'_>) -> Result<Vec<u8>, Fault> {
        let time = WallMs(self.paused_at_ms);
        let seed = source.now_ms;
        source.engine.write_parts(&self.source, |parts| self.sender.seal(time, parts, seed))
    }

    /// Fails if a container has run on a part since the pause, as the audit of the runtime does.
    fn check_unused(&self, engine: &Engine) -> Result<(), Fault> {
        let mut users = engine.containers().filter(|facts| {
            engine.data_of(&facts.id).iter().any(|name| self.source.contains(name))
        });
        match users.find(|facts| facts.running || facts.started_at_ms > Some(self.paused_at_ms)) {
            Some(writer) => {
                let message = format!("container {} may write to {:?}", writer.id, self.source);
                Err(Fault::new(ErrorCode::ForeignWriter, message))
            }
            None => Ok(()),
        }
    }

    /// Lets the receiver handle its next message.
    pub(super) fn step_receiver(&mut self, engine: &mut Engine) -> Result<(), Fault> {
        let Some(answer) = self.answers.pop_front() else { return Ok(()) };
        self.passed =
            engine.write_parts(&self.copy, |parts| self.receiver.receive(&answer, parts))?;
        if self.passed.is_some() {
            if let Some(seal) = self.receiver.seal() {
                engine.write_parts(&self.copy, |parts| History::adopt(parts, &seal.histories))?;
            }
            engine.write_parts(&self.copy, |parts| self.receiver.store_index(parts))?;
        }
        Ok(())
    }
}

/// Returns false while the request must wait, and fails with a refusal.
pub(crate) fn is_granted(permission: Permission) -> Result<bool, Fault> {
    match permission {
        Permission::Granted => Ok(true),
        Permission::NotYet => Ok(false),
        Permission::Refused(fault) => Err(fault),
    }
}

pub(crate) fn killed() -> Fault {
    Fault::new(ErrorCode::DockerError, "the volume agent was killed")
}

pub(crate) fn gone(volume: &str) -> Fault {
    Fault::new(ErrorCode::MoveFailed, format!("the volume {volume} is gone"))
}
