//! A core with its inbox, in place of the daemon's shell.

use crate::trace_format;
use jaco_kit_core::{Inbox, Mono, Now, Policy, Queued, Restart};
use jaco_wiring::{EffectRouter, Routed, Step, Time};
use std::collections::VecDeque;
use std::fmt;

type Factory<C> = Box<dyn Fn(Now, u32) -> C>;

/// Runs a core one input at a time, so that other cores can run in between.
pub(crate) struct Shell<C: Routed> {
    pub(crate) core: C,
    inbox: Inbox<C::Input>,
    /// The rest of the batch that was last taken from the inbox.
    batch: VecDeque<C::Input>,
    factory: Option<Factory<C>>,
    pub(crate) epoch: u32,
    /// The core panics at the end of its next step.
    is_doomed: bool,
}

impl<C: Routed> Shell<C> {
    pub(crate) fn essential(core: C) -> Shell<C> {
        let mut inbox = Inbox::default();
        inbox.open();
        Shell { core, inbox, batch: VecDeque::new(), factory: None, epoch: 0, is_doomed: false }
    }

    pub(crate) fn restarting(make: impl Fn() -> C + 'static) -> Shell<C>
    where
        C: Restart,
    {
        let first = make();
        let factory = move |now, epoch| {
            let mut core = make();
            core.resume(now, epoch);
            core
        };
        Shell { factory: Some(Box::new(factory)), ..Shell::essential(first) }
    }

    pub(crate) fn push(&mut self, input: C::Input) {
        assert!(self.inbox.push(input), "the inbox of {} is full", C::NAME);
    }

    pub(crate) fn pop(&mut self) -> Option<C::Input> {
        self.fill_batch();
        self.batch.pop_front()
    }

    fn fill_batch(&mut self) {
        if self.batch.is_empty() {
            self.batch.extend(self.inbox.take().into_iter().flatten());
        }
    }

    /// Routes the effects of a step, or loses them with a core that panics.
    pub(crate) fn route(
        &mut self,
        router: &mut EffectRouter,
        now: Now,
        effects: Vec<C::Effect>,
    ) -> Vec<Step> {
        self.core.check_invariants();
        if self.is_doomed
            && let Some(factory) = &self.factory
        {
            (self.is_doomed, self.epoch) = (false, self.epoch + 1);
            self.core = factory(now, self.epoch);
            self.batch.clear();
            self.inbox.open();
            return Vec::new();
        }
        effects.into_iter().flat_map(|effect| C::route(router, now, effect)).collect()
    }
}

/// A [`Shell`] of any core.
pub(crate) trait AnyShell {
    fn name(&self) -> &'static str;
    fn has_input(&self) -> bool;
    fn describe_input(&mut self) -> String;
    fn deadline(&self) -> Option<Mono>;
    /// Passes the next input to the core, or wakes it if there is none.
    fn run(&mut self, router: &mut EffectRouter, now: Now, cluster_now: Now) -> Vec<Step>;
    fn panic_at_next_step(&mut self);
}

impl<C: Routed<Input: fmt::Debug>> AnyShell for Shell<C> {
    fn name(&self) -> &'static str {
        C::NAME
    }

    fn has_input(&self) -> bool {
        !self.batch.is_empty() || !self.inbox.is_empty()
    }

    fn describe_input(&mut self) -> String {
        self.fill_batch();
        match self.batch.front() {
            Some(input) if input.policy() == Policy::State => format!("{} ← state", C::NAME),
            Some(input) => trace_format::clip(format!("{} ← {input:?}", C::NAME)),
            None => format!("{} ← timer", C::NAME),
        }
    }

    fn deadline(&self) -> Option<Mono> {
        self.core.deadline()
    }

    fn run(&mut self, router: &mut EffectRouter, now: Now, cluster_now: Now) -> Vec<Step> {
        let given = if C::TIME == Time::Cluster { cluster_now } else { now };
        let effects = match self.pop() {
            Some(input) => self.core.step(given, input),
            None => self.core.wake(given),
        };
        self.route(router, now, effects)
    }

    fn panic_at_next_step(&mut self) {
        self.is_doomed = true;
    }
}

impl<C: Routed + fmt::Debug> fmt::Debug for Shell<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.core.fmt(f)
    }
}
