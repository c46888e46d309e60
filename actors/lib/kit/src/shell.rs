//! The actor that runs a core.
//!
//! All inputs in the mailbox are passed to the core in one call, so batches grow under load. A
//! panic in the core or in its driver is caught, and the shell's supervisor decides what follows.

use crate::child::{Branch, Child};
use crate::mailbox::Drain;
use crate::recorder::Recorder;
use crate::supervisor::{EXIT_DRIVER, EXIT_PANIC};
use crate::task::catch;
use crate::{Clock, Mailbox, Stopwatch, Supervisor};
use actix::{Actor, ActorFutureExt, AsyncContext, Context, Handler, SpawnHandle, WrapFuture};
use jaco_kit_core::{Core, Mono, Now, Queued, Restart};
use std::fmt;
use std::time::Duration;
use tokio::task::yield_now;

/// Performs the effects of a core, immediately or in the background. It outlives a failed core.
pub trait EffectDriver<E>: Unpin + 'static {
    /// Performs an effect. A slow effect is only started here; its result arrives as an input.
    ///
    /// # Errors
    /// [`DriverFailed`] if the driver cannot continue. That counts as a failure of the core.
    fn perform(&mut self, effect: E) -> Result<(), DriverFailed>;

    /// Returns the time to pass to the core. It is read before each step.
    fn now(&self, clock: Clock) -> Now {
        clock.now()
    }
}

/// Fatal error of a driver.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct DriverFailed(pub String);

/// Builds the core of an epoch.
type Factory<C> = Box<dyn FnMut(Now, u32) -> C>;

/// Feeds a core the inputs from its mailbox and performs the resulting effects.
pub struct Shell<C: Core, D> {
    child: Child,
    mailbox: Mailbox<C::Input>,
    driver: D,
    clock: Clock,
    /// `None` until the factory has run, and after a failure.
    core: Option<C>,
    /// `None` if the core cannot be replaced.
    factory: Option<Factory<C>>,
    /// The number of failed cores.
    epoch: u32,
    timer: Option<(Mono, SpawnHandle)>,
    recorder: Recorder,
    observe: fn(&mut C, Duration),
}

impl<C, D> Shell<C, D>
where
    C: Core<Input: Queued + Send> + Unpin + 'static,
    D: EffectDriver<C::Effect>,
{
    /// Creates a shell on this thread. It still needs a core.
    pub fn new(
        supervisor: &Supervisor,
        (branch, name): (Branch, &'static str),
        mailbox: &Mailbox<C::Input>,
        driver: D,
    ) -> Self {
        let counted = mailbox.clone();
        Shell {
            child: Child::new(supervisor, branch, name, Some(Box::new(move || counted.counts()))),
            mailbox: mailbox.clone(),
            driver,
            clock: supervisor.clock(),
            core: None,
            factory: None,
            epoch: 0,
            timer: None,
            recorder: Recorder::default(),
            observe: |_, _| {},
        }
    }

    /// Calls `observe` after each step, with the core and the time that the step took.
    #[must_use]
    pub fn observed_by(self, observe: fn(&mut C, Duration)) -> Self {
        Shell { observe, ..self }
    }

    /// Runs a core whose failure ends the daemon.
    pub fn run_essential(mut self, core: C) {
        self.core = Some(core);
        self.mailbox.clone().open(self.start().recipient());
    }

    /// Runs a core from `make`, and a new one after each failure.
    pub fn run_restarting(mut self, make: impl Fn() -> C + 'static)
    where
        C: Restart,
    {
        self.factory = Some(Box::new(move |now, epoch| {
            let mut core = make();
            if epoch > 0 {
                core.resume(now, epoch);
            }
            core
        }));
        self.mailbox.clone().open(self.start().recipient());
    }

    fn start_core(&mut self, ctx: &mut Context<Self>) {
        if let Some(factory) = &mut self.factory {
            match catch(|| factory(self.clock.now(), self.epoch)) {
                Ok(core) => self.core = Some(core),
                Err(message) => return self.fail(ctx, message, EXIT_PANIC),
            }
        }
        // A core may have initial work, such as starting an election.
        self.step(ctx, C::wake);
    }

    fn drain(&mut self, ctx: &mut Context<Self>) {
        match self.mailbox.take() {
            Some(inputs) if inputs.is_empty() => {}
            Some(inputs) => {
                self.recorder.record(self.clock.mono(), &inputs);
                self.step(ctx, |core, now| core.step_all(now, inputs));
            }
            None => self.fail(ctx, "its mailbox overflowed".to_owned(), EXIT_PANIC),
        }
    }

    /// Calls the core, performs its effects and moves the timer.
    fn step(&mut self, ctx: &mut Context<Self>, call: impl FnOnce(&mut C, Now) -> Vec<C::Effect>) {
        let Some(core) = &mut self.core else { return };
        let outcome = catch(|| {
            let stopwatch = Stopwatch::start();
            let effects = call(core, self.driver.now(self.clock));
            (self.observe)(core, stopwatch.elapsed());
            if cfg!(debug_assertions) {
                core.check_invariants();
            }
            let performed = effects.into_iter().try_for_each(|effect| self.driver.perform(effect));
            performed.map(|()| core.deadline())
        });
        match outcome {
            Ok(Ok(deadline)) => self.arm_timer(ctx, deadline),
            Ok(Err(DriverFailed(message))) => self.fail(ctx, message, EXIT_DRIVER),
            Err(message) => self.fail(ctx, message, EXIT_PANIC),
        }
    }

    fn arm_timer(&mut self, ctx: &mut Context<Self>, deadline: Option<Mono>) {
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
                shell.step(ctx, C::wake);
            });
            self.timer = Some((at, handle));
        }
    }

    /// Discards the core, whose memory may be inconsistent, and reports to the supervisor.
    fn fail(&mut self, ctx: &mut Context<Self>, message: String, exit_code: u8) {
        self.core = None;
        self.mailbox.close();
        self.arm_timer(ctx, None);
        let core = self.child.name();
        let inputs = self.recorder.take();
        tracing::error!(core, inputs, "last inputs of a failed core");
        if self.factory.is_none() {
            return self.child.escalate(message, exit_code);
        }
        ctx.spawn(self.child.await_restart(message).into_actor(self).map(|(), shell, ctx| {
            shell.epoch += 1;
            shell.mailbox.open(ctx.address().recipient());
            shell.start_core(ctx);
        }));
    }
}

impl<C, D> Actor for Shell<C, D>
where
    C: Core<Input: Queued + Send> + Unpin + 'static,
    D: EffectDriver<C::Effect>,
{
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        self.start_core(ctx);
    }
}

impl<C, D> Handler<Drain> for Shell<C, D>
where
    C: Core<Input: Queued + Send> + Unpin + 'static,
    D: EffectDriver<C::Effect>,
{
    type Result = ();

    fn handle(&mut self, _: Drain, ctx: &mut Self::Context) {
        // Yield first. actix would otherwise let a busy mailbox starve the thread's other actors.
        ctx.spawn(yield_now().into_actor(self).map(|(), shell, ctx| shell.drain(ctx)));
    }
}

impl<C: Core, D> fmt::Debug for Shell<C, D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shell").field("name", &self.child.name()).finish_non_exhaustive()
    }
}
