//! The tree of supervisors: a root, and below it one actor each for control, node and network.
//!
//! A child reports a failure to its supervisor, which either restarts it with back-off or escalates
//! to the root, which ends the daemon. Health checks travel the other way. actix's own supervisor
//! is not used, because it restarts an actor with its old struct and ignores panics.

use crate::Clock;
use crate::child::{Branch, ChildStatus, Children};
use actix::{Actor, Addr, AsyncContext, Context, Handler, Message, Recipient, ResponseFuture};
use jaco_kit_core::{Backoff, Mono};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::watch;

/// Exit code after a panic of an essential child (`EX_SOFTWARE`).
pub(crate) const EXIT_PANIC: u8 = 70;
/// Exit code after a failure of an essential core's driver (`EX_IOERR`).
pub(crate) const EXIT_DRIVER: u8 = 74;

/// The first and the longest wait before a restart.
const RESTART_BACKOFF: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(10));
/// Time without a failure after which the back-off starts over.
const STABLE_AFTER: Duration = Duration::from_mins(1);
/// Time in which an event loop must respond to a health check.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

thread_local! {
    static CURRENT: RefCell<Option<Supervisor>> = const { RefCell::new(None) };
}

/// A handle to the tree, for any thread.
#[derive(Clone)]
pub struct Supervisor {
    /// The actors, in the order of [`Branch`].
    actors: Arc<[Addr<SupervisorActor>; 4]>,
    pub(crate) children: Children,
    exit_code: watch::Receiver<Option<u8>>,
    is_shutting_down: Arc<AtomicBool>,
    clock: Clock,
}

impl Supervisor {
    /// Starts the tree in the actix system of this thread, and makes it the thread's current one.
    pub fn new(clock: Clock) -> Supervisor {
        let children = Children::default();
        let (exit, exit_code) = watch::channel(None);
        let actor = |branch, parent, branches| SupervisorActor {
            branch,
            parent,
            branches,
            children: children.clone(),
            failures: BTreeMap::new(),
            clock,
        };
        let root = Context::<SupervisorActor>::new();
        let [control, node, network] =
            [Branch::Control, Branch::Node, Branch::Network].map(|branch| {
                actor(branch, Parent::Root(root.address().recipient()), Vec::new()).start()
            });
        let branches = vec![control.clone(), node.clone(), network.clone()];
        let root = root.run(actor(Branch::Root, Parent::Process(exit), branches));
        let actors = Arc::new([root, control, node, network]);
        let supervisor =
            Supervisor { actors, children, exit_code, is_shutting_down: Arc::default(), clock };
        Supervisor::set_current(Some(supervisor.clone()));
        supervisor
    }

    /// Returns the tree that was started on this thread, or on the one that started this thread
    /// with [`crate::task::thread`].
    pub fn current() -> Option<Supervisor> {
        CURRENT.with_borrow(Clone::clone)
    }

    pub(crate) fn set_current(supervisor: Option<Supervisor>) {
        CURRENT.set(supervisor);
    }

    /// The clock that all shells share.
    pub fn clock(&self) -> Clock {
        self.clock
    }

    pub fn children(&self) -> Vec<ChildStatus> {
        self.children.statuses()
    }

    /// Checks that the event loop of every child responds, and that no essential child has
    /// panicked. A child that waits for its restart is no reason to end the daemon, so it passes.
    ///
    /// # Errors
    /// Returns a description of the first problem.
    pub async fn check_health(&self) -> Result<(), String> {
        if *self.exit_code.borrow() == Some(EXIT_PANIC) {
            return Err("an essential child has panicked".to_owned());
        }
        self.of(Branch::Root).send(CheckHealth).await.map_err(|error| error.to_string())?
    }

    /// Resolves with the exit code once an essential child has failed.
    pub fn ended(&self) -> impl Future<Output = u8> + use<> {
        let mut exit_code = self.exit_code.clone();
        async move {
            let code = exit_code.wait_for(Option::is_some).await;
            // An error means that the root itself has panicked.
            code.ok().and_then(|code| *code).unwrap_or(EXIT_PANIC)
        }
    }

    /// Ends all restarts, because a new core would restore what the shutdown removes.
    pub fn shutting_down(&self) {
        self.is_shutting_down.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_shutting_down(&self) -> bool {
        self.is_shutting_down.load(Ordering::Relaxed)
    }

    pub(crate) fn of(&self, branch: Branch) -> &Addr<SupervisorActor> {
        &self.actors[branch as usize]
    }
}

impl fmt::Debug for Supervisor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Supervisor").field("children", &self.children()).finish_non_exhaustive()
    }
}

/// Supervises the children of one branch.
pub(crate) struct SupervisorActor {
    branch: Branch,
    parent: Parent,
    branches: Vec<Addr<SupervisorActor>>,
    children: Children,
    /// The back-off of each child that has failed, and the time of its last failure.
    failures: BTreeMap<&'static str, (Backoff, Mono)>,
    clock: Clock,
}

/// The recipient of a supervisor's escalations.
enum Parent {
    Root(Recipient<Escalate>),
    Process(watch::Sender<Option<u8>>),
}

impl Actor for SupervisorActor {
    type Context = Context<Self>;
}

/// Message from a failed child. The reply comes when the child may start again.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub(crate) struct RequestRestart {
    pub(crate) name: &'static str,
}

impl Handler<RequestRestart> for SupervisorActor {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, request: RequestRestart, _: &mut Context<Self>) -> Self::Result {
        let now = self.clock.mono();
        let first = || (Backoff::new(RESTART_BACKOFF.0, RESTART_BACKOFF.1, now.0), now);
        let (backoff, failed_at) = self.failures.entry(request.name).or_insert_with(first);
        if now.since(std::mem::replace(failed_at, now)) >= STABLE_AFTER {
            backoff.reset();
        }
        let delay = backoff.next_delay();
        tracing::warn!(child = request.name, ?delay, "restarting a child");
        Box::pin(tokio::time::sleep(delay))
    }
}

/// Message from a child or a supervisor: the daemon cannot go on.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub(crate) struct Escalate {
    pub(crate) exit_code: u8,
}

impl Handler<Escalate> for SupervisorActor {
    type Result = ();

    fn handle(&mut self, failure: Escalate, _: &mut Context<Self>) {
        match &self.parent {
            Parent::Root(root) => root.do_send(failure),
            Parent::Process(exit) => {
                tracing::error!("an essential child failed, shutting down the daemon");
                exit.send_replace(Some(failure.exit_code));
            }
        }
    }
}

/// Message to a supervisor: check everything below you.
#[derive(Debug, Message)]
#[rtype(result = "Result<(), String>")]
struct CheckHealth;

impl Handler<CheckHealth> for SupervisorActor {
    type Result = ResponseFuture<Result<(), String>>;

    fn handle(&mut self, _: CheckHealth, _: &mut Context<Self>) -> Self::Result {
        let runtimes = self.children.runtimes(self.branch);
        let branches = self.branches.clone();
        Box::pin(async move {
            for (name, runtime) in runtimes {
                // An event loop that has ended cancels the task, which also counts as a response.
                if tokio::time::timeout(CHECK_TIMEOUT, runtime.spawn(async {})).await.is_err() {
                    return Err(format!("the thread of {name} does not respond"));
                }
            }
            for branch in branches {
                branch.send(CheckHealth).await.map_err(|error| error.to_string())??;
            }
            Ok(())
        })
    }
}
