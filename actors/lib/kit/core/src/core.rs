//! The [`Core`] trait: a sans-I/O state machine that turns inputs into effects.

use crate::{Mono, Now};

/// A deterministic state machine that one shell drives.
///
/// `step` and `wake` are total: no input makes them panic, block, or touch a clock, a file, a
/// socket, an environment variable or a global random source. Equal calls on equal cores return
/// equal effects, so the simulator can replay a run from its seed.
pub trait Core {
    /// Events and requests that the core handles, as one closed enum.
    type Input;
    /// Actions for the driver, as one closed enum. Effects run in the order returned.
    type Effect;

    /// Handles one input and returns the resulting effects.
    fn step(&mut self, now: Now, input: Self::Input) -> Vec<Self::Effect>;

    /// Handles a batch of inputs in order. A core overrides this if batching is cheaper; the
    /// guarantees must be the same as for separate calls of `step`.
    fn step_all(&mut self, now: Now, inputs: Vec<Self::Input>) -> Vec<Self::Effect> {
        inputs.into_iter().flat_map(|input| self.step(now, input)).collect()
    }

    /// Called once [`Core::deadline`] has passed.
    fn wake(&mut self, now: Now) -> Vec<Self::Effect>;

    /// Returns the time of the next `wake`. The shell reads it after every call.
    fn deadline(&self) -> Option<Mono>;

    /// Asserts the invariants of `docs/invariants.md` that this core can check locally.
    ///
    /// Shells call it after every step in debug builds, the simulator always.
    fn check_invariants(&self) {}
}

/// A core that a new one can replace while its driver and the other cores go on.
///
/// The new core receives the last input of each subject again; see [`crate::Policy`].
pub trait Restart: Core {
    /// Prepares a new core to replace a failed one, before its first input.
    ///
    /// The core takes its operation ids from [`crate::OpIds::of_epoch`], because results for its
    /// predecessor may still arrive. If it reports only changes of a value, it must report that
    /// value once, because the receivers still have the predecessor's.
    fn resume(&mut self, now: Now, epoch: u32);
}
