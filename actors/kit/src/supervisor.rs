//! Supervision of actors: rebuilds a stopped actor from durable state, or exits the process.
//!
//! actix's own supervisor is not used, because it restarts an actor with its old struct and ignores
//! panics. Here an error stops the shell and a factory builds a new core. A panic ends the process
//! (the panic hook prints the recorder), and the service manager restarts it.

use crate::{Clock, Recorder};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::watch;

/// Action to take when an actor stops.
pub enum StopPolicy {
    /// Exit with this code, because the actor's durable state may be inconsistent.
    Exit(u8),
    /// Call this factory to build and connect a new actor.
    Rebuild(Box<dyn FnMut()>),
}

impl fmt::Debug for StopPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StopPolicy::Exit(code) => write!(f, "Exit({code})"),
            StopPolicy::Rebuild(_) => f.write_str("Rebuild"),
        }
    }
}

/// Registry of supervised actors, shared by clones. Used only on the daemon's main thread.
#[derive(Clone, Debug)]
pub struct Supervisor {
    shared: Rc<RefCell<Shared>>,
    clock: Clock,
    recorder: Recorder,
}

#[derive(Debug, Default)]
struct Shared {
    actors: BTreeMap<&'static str, StopPolicy>,
    stopping: bool,
    exit: watch::Sender<Option<u8>>,
}

/// Wait before a rebuild, so that an actor that fails at once does not spin.
const REBUILD_DELAY: Duration = Duration::from_secs(1);

impl Supervisor {
    pub fn new(clock: Clock) -> Supervisor {
        Supervisor { shared: Rc::default(), clock, recorder: Recorder::default() }
    }

    /// The clock that all shells share.
    pub fn clock(&self) -> Clock {
        self.clock
    }

    /// The recorder that all shells share.
    pub fn recorder(&self) -> &Recorder {
        &self.recorder
    }

    /// Sets the stop policy of the actor `name`.
    pub fn supervise(&self, name: &'static str, policy: StopPolicy) {
        self.shared.borrow_mut().actors.insert(name, policy);
    }

    /// Marks the daemon as shutting down; actors that stop afterwards are ignored.
    pub fn shutting_down(&self) {
        self.shared.borrow_mut().stopping = true;
    }

    /// Resolves with the exit code once an actor with the `Exit` policy stops.
    pub fn ended(&self) -> impl Future<Output = u8> + Unpin + use<> {
        let mut exit = self.shared.borrow().exit.subscribe();
        Box::pin(async move {
            let code = exit.wait_for(Option::is_some).await.ok().and_then(|code| *code);
            match code {
                Some(code) => code,
                // The supervisor was dropped, so no exit can be requested.
                None => std::future::pending().await,
            }
        })
    }

    /// Called by a shell that has stopped.
    pub fn stopped(&self, name: &'static str) {
        let shared = self.shared.borrow();
        if shared.stopping {
            return;
        }
        match shared.actors.get(name) {
            Some(&StopPolicy::Exit(code)) => {
                tracing::error!(actor = name, "actor stopped, shutting down the daemon");
                shared.exit.send_replace(Some(code));
            }
            Some(StopPolicy::Rebuild(_)) => {
                tracing::warn!(actor = name, "actor stopped, rebuilding it");
                drop(shared);
                let supervisor = self.clone();
                actix::spawn(async move {
                    tokio::time::sleep(REBUILD_DELAY).await;
                    supervisor.rebuild(name);
                });
            }
            None => tracing::debug!(actor = name, "unsupervised actor stopped"),
        }
    }

    fn rebuild(&self, name: &'static str) {
        // Release the borrow before calling the factory, which may register actors.
        let taken = self.shared.borrow_mut().actors.remove(name);
        let Some(StopPolicy::Rebuild(mut factory)) = taken else { return };
        factory();
        self.shared.borrow_mut().actors.entry(name).or_insert(StopPolicy::Rebuild(factory));
    }
}
