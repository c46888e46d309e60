//! The actor that runs a core.
//!
//! All inputs in the mailbox are passed to the core in one call, so batches grow under load.

use crate::mailbox::{Deliver, QueuePermit};
use crate::{Clock, Mailbox, Recorder, Supervisor};
use actix::{Actor, ActorContext, AsyncContext, Context, Handler, Message, SpawnHandle};
use jaco_kit_core::{Core, Mono, Now};
use std::fmt;
use std::time::Duration;

/// Performs the effects of a core, immediately or in the background.
pub trait EffectDriver<E>: 'static {
    /// Performs an effect. A slow effect is only started here; its result arrives as an input.
    ///
    /// # Errors
    /// [`DriverFailed`] if the driver cannot continue. The shell then stops and the supervisor
    /// applies its stop policy.
    fn perform(&mut self, effect: E) -> Result<(), DriverFailed>;

    /// Returns the time to pass to the core.
    fn now(&self, clock: Clock) -> Now {
        clock.now()
    }
}

/// Fatal error of a driver.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct DriverFailed(pub String);

/// Feeds a core the inputs from its mailbox and performs the resulting effects.
#[derive(Debug)]
pub struct Shell<C: Core, P> {
    name: &'static str,
    core: C,
    driver: P,
    clock: Clock,
    recorder: Recorder,
    supervisor: Supervisor,
    timer: Option<(Mono, SpawnHandle)>,
    /// Inputs taken from the mailbox but not yet passed to the core. They still count as queued.
    inbox: Vec<(C::Input, QueuePermit)>,
}

/// Message from the shell to itself: the mailbox has been drained into the inbox.
#[derive(Debug, Message)]
#[rtype(result = "()")]
struct MailboxDrained;

impl<C, P> Shell<C, P>
where
    C: Core + Unpin + 'static,
    C::Input: fmt::Debug + Send + Unpin,
    P: EffectDriver<C::Effect> + Unpin,
{
    /// Creates a shell that notifies `supervisor`, under `name`, when it stops.
    pub fn new(name: &'static str, core: C, driver: P, supervisor: &Supervisor) -> Self {
        let clock = supervisor.clock();
        let recorder = supervisor.recorder().clone();
        let supervisor = supervisor.clone();
        Shell { name, core, driver, clock, recorder, supervisor, timer: None, inbox: Vec::new() }
    }

    /// Starts the shell on this thread and connects `mailbox` to it.
    pub fn spawn(self, mailbox: &Mailbox<C::Input>) {
        mailbox.connect(self.start().recipient());
    }

    fn perform(&mut self, effects: Vec<C::Effect>, ctx: &mut Context<Self>) {
        if cfg!(debug_assertions) {
            self.core.check_invariants();
        }
        for effect in effects {
            if let Err(error) = self.driver.perform(effect) {
                tracing::error!(actor = self.name, %error, "driver failed");
                ctx.stop();
                return;
            }
        }
        self.arm_timer(ctx);
    }

    /// Moves the shell's single timer to the core's deadline.
    fn arm_timer(&mut self, ctx: &mut Context<Self>) {
        let deadline = self.core.deadline();
        if self.timer.as_ref().map(|(at, _)| *at) == deadline {
            return;
        }
        if let Some((_, handle)) = self.timer.take() {
            ctx.cancel_future(handle);
        }
        if let Some(at) = deadline {
            // Wait at least 1 ms, so that an overdue deadline cannot cause a busy loop.
            let wait = at.since(self.clock.mono()).max(Duration::from_millis(1));
            let handle = ctx.run_later(wait, |shell, ctx| {
                shell.timer = None;
                let effects = shell.core.wake(shell.driver.now(shell.clock));
                shell.perform(effects, ctx);
            });
            self.timer = Some((at, handle));
        }
    }
}

impl<C, P> Actor for Shell<C, P>
where
    C: Core + Unpin + 'static,
    C::Input: fmt::Debug + Send + Unpin,
    P: EffectDriver<C::Effect> + Unpin,
{
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        // A core may have initial work, such as starting an election.
        let effects = self.core.wake(self.driver.now(self.clock));
        self.perform(effects, ctx);
    }

    fn stopped(&mut self, _: &mut Self::Context) {
        self.supervisor.stopped(self.name);
    }
}

impl<C, P> Handler<Deliver<C::Input>> for Shell<C, P>
where
    C: Core + Unpin + 'static,
    C::Input: fmt::Debug + Send + Unpin,
    P: EffectDriver<C::Effect> + Unpin,
{
    type Result = ();

    fn handle(&mut self, Deliver(input, permit): Deliver<C::Input>, ctx: &mut Self::Context) {
        self.recorder.record(self.clock.mono(), self.name, &input);
        self.inbox.push((input, permit));
        if self.inbox.len() == 1 {
            // actix handles this notification only after it has drained the mailbox.
            ctx.notify(MailboxDrained);
        }
    }
}

impl<C, P> Handler<MailboxDrained> for Shell<C, P>
where
    C: Core + Unpin + 'static,
    C::Input: fmt::Debug + Send + Unpin,
    P: EffectDriver<C::Effect> + Unpin,
{
    type Result = ();

    fn handle(&mut self, _: MailboxDrained, ctx: &mut Self::Context) {
        let inputs = std::mem::take(&mut self.inbox).into_iter().map(|(input, _)| input).collect();
        let effects = self.core.step_all(self.driver.now(self.clock), inputs);
        self.perform(effects, ctx);
    }
}
