//! Runs the core together with the driver, as a shell does.

use crate::namespace::TIMEOUT;
use jaco_firewall::DriverHandle;
use jaco_firewall_core::{
    Effect, FirewallCore, Input, Options, Policy, Report, Ruleset, Settings, ruleset,
};
use jaco_kit::Clock;
use jaco_kit_core::Core;
use jaco_model::NodeId;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;

pub(crate) struct TestShell {
    pub(crate) core: FirewallCore,
    pub(crate) reports: Vec<Report>,
    /// Number of full writes and of element updates.
    pub(crate) writes: (usize, usize),
    driver: DriverHandle,
    inputs: Receiver<Input>,
    clock: Clock,
}

impl TestShell {
    /// Starts a core in this thread's namespace and waits until `policy` is installed.
    pub(crate) fn start(policy: &Policy) -> TestShell {
        let (sender, inputs) = channel();
        let driver = DriverHandle::spawn(move |input| _ = sender.send(input)).unwrap();
        let settings = Settings { report_every: Duration::ZERO, ..Settings::default() };
        let core = FirewallCore::new(NodeId::new("n-1"), Options::default(), settings, 1);
        let clock = Clock::new();
        let mut shell =
            TestShell { core, reports: Vec::new(), writes: (0, 0), driver, inputs, clock };
        shell.enforce(policy);
        shell
    }

    /// Changes the policy and waits until it is installed.
    pub(crate) fn enforce(&mut self, policy: &Policy) {
        self.step(Input::PolicyChanged(Arc::new(policy.clone())));
        let desired = policy.clone();
        self.until(|shell| {
            shell.core.is_settled() && shell.core.policy().is_some_and(|known| **known == desired)
        });
    }

    /// Runs the core until `condition` holds.
    pub(crate) fn until(&mut self, condition: impl Fn(&TestShell) -> bool) {
        let end = self.clock.mono().plus(TIMEOUT);
        while !condition(self) {
            let now = self.clock.mono();
            assert!(now < end, "timed out: {:?}, {:?}", self.core.isolation(), self.reports);
            let due = self.core.deadline().unwrap_or(end).min(end);
            match self.inputs.recv_timeout(due.since(now).max(Duration::from_millis(1))) {
                Ok(input) => self.step(input),
                Err(RecvTimeoutError::Timeout) => {
                    let effects = self.core.wake(self.clock.now());
                    self.perform(effects);
                }
                Err(RecvTimeoutError::Disconnected) => panic!("the driver has ended"),
            }
        }
    }

    /// Waits for a repair report. Returns the difference, the process name and the repair time.
    pub(crate) fn repaired(&mut self) -> (String, Option<String>) {
        let is_repair = |report: &Report| matches!(report, Report::Reconciled { .. });
        self.until(|shell| shell.core.is_settled() && shell.reports.iter().any(is_repair));
        let place = self.reports.iter().position(is_repair).unwrap();
        let Report::Reconciled { difference, by, .. } = self.reports.remove(place) else {
            unreachable!("the report at this position is a repair");
        };
        self.reports.clear();
        (difference, by)
    }

    pub(crate) fn desired(&self) -> Ruleset {
        ruleset(self.core.policy().unwrap())
    }

    fn step(&mut self, input: Input) {
        let effects = self.core.step(self.clock.now(), input);
        self.perform(effects);
    }

    fn perform(&mut self, effects: Vec<Effect>) {
        self.core.check_invariants();
        for effect in effects {
            match &effect {
                Effect::Report(report) => self.reports.push(report.clone()),
                Effect::Write { .. } => self.writes.0 += 1,
                Effect::WriteElements { .. } => self.writes.1 += 1,
                Effect::ReadBack { .. } | Effect::EndFlows { .. } => {}
            }
            self.driver.run(effect);
        }
    }
}
