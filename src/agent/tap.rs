//! The tap: the synchronous receiver of one PostgreSQL, in the PID namespace of its replica (ADR 0099).
//!
//! It decides nothing. Each order of the daemon has a connection and a thread of its own, so that a
//! stream which stands still holds up no release.

mod backup;
mod checks;
mod overrides;
mod proof;
mod release;
mod server;
mod session;
mod setting;
mod stream;
mod volatility;

use crate::daemon::{Connection, Daemon};
use crate::entry::defect;
use jaco_kit::{Branch, task};
use jaco_model::Fault;
use jaco_wire::agent::{TapNews, TapObstacle, TapOrder, TapReply, TapTask};
use server::Server;
use setting::Setting;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::thread::park_timeout;
use std::time::Duration;

/// The time between two checks of the server.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The state that the orders share.
struct Tap {
    server: Server,
    setting: Option<Setting>,
    /// True if the latest proof was ordered after the latest release. The overtaken order gives up.
    shall_commits_wait: AtomicBool,
    /// Held during a proof or a release.
    turn: Mutex<()>,
    /// Held to acknowledge log, and by a proof to keep the streams from that.
    acknowledging: Mutex<()>,
    /// Held during a look that the checks have begun.
    looking: Mutex<()>,
    /// The setting of a database or its owner that ruled out sync at the last look.
    found_override: Mutex<Option<TapObstacle>>,
    /// The result of the last [`volatility::search`].
    volatile_objects: Mutex<Vec<jaco_model::entity::Volatility>>,
}

/// Serves orders until the server has ended.
pub(crate) fn run(daemon: &Daemon, task: &TapTask) -> Result<(), Fault> {
    let server = Server::reach(task)?;
    let tap = Arc::new(Tap {
        setting: Setting::of(&server, task)?,
        server: server.clone(),
        shall_commits_wait: AtomicBool::new(false),
        turn: Mutex::default(),
        acknowledging: Mutex::default(),
        looking: Mutex::default(),
        found_override: Mutex::default(),
        volatile_objects: Mutex::default(),
    });
    let daemon = daemon.clone();
    let orders = task::thread(Branch::Root, "tap-orders", move || accept_orders(&daemon, &tap));
    let orders = orders.map_err(|error| defect(&format!("it cannot start a thread: {error}")))?;
    while server.is_alive() {
        if orders.is_finished() {
            return Err(defect("it can take no more orders"));
        }
        park_timeout(CHECK_INTERVAL);
    }
    Ok(())
}

fn accept_orders(daemon: &Daemon, tap: &Arc<Tap>) {
    while let Ok(connection) = daemon.connect() {
        let Ok((order, _)) = connection.receive::<TapOrder>() else { continue };
        // Only this thread sees the orders in their sequence.
        match order {
            TapOrder::Prove(_) => tap.shall_commits_wait.store(true, SeqCst),
            TapOrder::Release => tap.shall_commits_wait.store(false, SeqCst),
            _ => {}
        }
        let tap = Arc::clone(tap);
        let serve = move || {
            if let Err(obstacle) = tap.perform(order, &connection) {
                send_obstacle(&connection, obstacle);
            }
        };
        if task::thread(Branch::Root, "tap-order", serve).is_err() {
            return;
        }
    }
}

impl Tap {
    fn perform(self: &Arc<Self>, order: TapOrder, daemon: &Connection) -> Result<(), TapObstacle> {
        match order {
            TapOrder::Watch => checks::watch(self, daemon),
            TapOrder::Stream { run, from } => stream::serve(self, daemon, run, from),
            TapOrder::Prove(run) => proof::prove(self, daemon, run),
            TapOrder::Release => {
                release::release(self)?;
                send(daemon, TapNews::Released, &[])
            }
            TapOrder::RemoveLine => {
                self.setting()?.remove_line()?;
                send(daemon, TapNews::LineRemoved, &[])
            }
            TapOrder::BeginBackup(run) => backup::serve(self, daemon, run),
            TapOrder::Confirm(_) | TapOrder::EndBackup => Err(out_of_turn()),
        }
    }

    fn setting(&self) -> Result<&Setting, TapObstacle> {
        self.setting.as_ref().ok_or_else(out_of_turn)
    }
}

fn send(daemon: &Connection, news: TapNews, payload: &[u8]) -> Result<(), TapObstacle> {
    daemon.send(&TapReply::Ok(news), &[payload]).map_err(|_| cancelled())
}

fn send_obstacle(daemon: &Connection, obstacle: TapObstacle) {
    // A daemon that has closed the connection needs no reason.
    let _ = daemon.send(&TapReply::Err(obstacle), &[]);
}

fn cancelled() -> TapObstacle {
    TapObstacle::Failed("the daemon has taken back its order to the tap".to_owned())
}

fn out_of_turn() -> TapObstacle {
    TapObstacle::Failed("the tap has received an order out of turn".to_owned())
}

fn failed(action: &str, error: impl std::fmt::Display) -> TapObstacle {
    TapObstacle::Failed(format!("cannot {action} in the replica of PostgreSQL: {error}"))
}
