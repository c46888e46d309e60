//! A blocking wrapper that runs the driver without a core.

use crate::namespace::TIMEOUT;
use jaco_firewall::DriverHandle;
use jaco_firewall_core::{
    Delta, Effect, FirewallError, FlowFilter, Input, Ruleset, TableSnapshot, Written,
};
use jaco_kit_core::OpId;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};

pub(crate) struct SyncDriver {
    driver: DriverHandle,
    inputs: Receiver<Input>,
}

impl SyncDriver {
    /// A driver in the namespace of this thread.
    pub(crate) fn new() -> SyncDriver {
        let (sender, inputs) = channel();
        let driver = DriverHandle::spawn(move |input| _ = sender.send(input)).unwrap();
        SyncDriver { driver, inputs }
    }

    pub(crate) fn write(&self, ruleset: &Ruleset) -> Result<Written, FirewallError> {
        let ruleset = Arc::new(ruleset.clone());
        match self.execute(Effect::Write { op: OpId(1), ruleset }) {
            Input::Written { op: OpId(1), result } => result,
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn write_elements(
        &self,
        delta: Delta,
        generation: u32,
    ) -> Result<Written, FirewallError> {
        match self.execute(Effect::WriteElements { op: OpId(2), delta, generation }) {
            Input::Written { op: OpId(2), result } => result,
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn read(&self) -> TableSnapshot {
        match self.execute(Effect::ReadBack { op: OpId(3) }) {
            Input::ReadBack { op: OpId(3), result } => result.unwrap(),
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn end_flows(&self, flows: Vec<FlowFilter>) -> usize {
        match self.execute(Effect::EndFlows { op: OpId(4), flows }) {
            Input::FlowsEnded { op: OpId(4), result } => result.unwrap(),
            other => panic!("{other:?}"),
        }
    }

    /// Waits for a drift notification and returns the name of the process.
    pub(crate) fn drift(&self) -> Option<String> {
        match self.inputs.recv_timeout(TIMEOUT).unwrap() {
            Input::Drifted { by } => by,
            other => panic!("{other:?}"),
        }
    }

    /// Returns true if no notification is queued.
    pub(crate) fn is_quiet(&self) -> bool {
        self.inputs.try_recv().is_err()
    }

    fn execute(&self, effect: Effect) -> Input {
        self.driver.run(effect);
        self.inputs.recv_timeout(TIMEOUT).unwrap()
    }
}
