//! The WAL receiver: the replication client that PostgreSQL sees as its synchronous standby (ADR 0099).
//!
//! It runs on the primary's node, in the PID namespace of the server's container, and reaches the
//! server's socket and files through `/proc`. It stores no WAL. A commit takes this path:
//!
//! 1. The server flushes the commit record, streams it to the WAL receiver, and waits.
//! 2. The daemons of the two nodes relay it to the standby's WAL store, which syncs and confirms it.
//! 3. The WAL receiver reports that LSN to the server as flushed, and the commit returns.
//!
//! If any link fails, commits keep waiting. Unless a user resets the setting, their release is
//! a decision of the daemon's `Synchronizer` (`jaco-volumes-core`). Each order of the daemon has its
//! own connection and thread, so that a stalled stream cannot block a release.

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
use jaco_wire::agent::{
    WalReceiverNews, WalReceiverObstacle, WalReceiverOrder, WalReceiverReply, WalReceiverTask,
};
use server::Server;
use setting::Setting;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::thread::park_timeout;
use std::time::Duration;

/// The time between two checks of the server.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The state that the orders share.
struct WalReceiver {
    server: Server,
    setting: Option<Setting>,
    /// True if the latest proof was ordered after the latest release. The overtaken order gives up.
    shall_commits_wait: AtomicBool,
    /// Held during a proof or a release.
    turn: Mutex<()>,
    /// Held to acknowledge WAL. A proof holds it to suspend all acknowledgements.
    acknowledging: Mutex<()>,
    /// Held while the checks run [`overrides::inspect`].
    inspecting: Mutex<()>,
    /// The setting of a database or its owner that ruled out sync at the last inspection.
    found_override: Mutex<Option<WalReceiverObstacle>>,
    /// The result of the last [`volatility::search`].
    volatile_objects: Mutex<Vec<jaco_model::entity::Volatility>>,
}

/// Serves orders until the server has ended.
pub(crate) fn run(daemon: &Daemon, task: &WalReceiverTask) -> Result<(), Fault> {
    let server = Server::reach(task)?;
    let wal_receiver = Arc::new(WalReceiver {
        setting: Setting::of(&server, task)?,
        server: server.clone(),
        shall_commits_wait: AtomicBool::new(false),
        turn: Mutex::default(),
        acknowledging: Mutex::default(),
        inspecting: Mutex::default(),
        found_override: Mutex::default(),
        volatile_objects: Mutex::default(),
    });
    let daemon = daemon.clone();
    let orders =
        task::thread(Branch::Root, "tap-orders", move || accept_orders(&daemon, &wal_receiver));
    let orders = orders.map_err(|error| defect(&format!("it cannot start a thread: {error}")))?;
    while server.is_alive() {
        if orders.is_finished() {
            return Err(defect("it can take no more orders"));
        }
        park_timeout(CHECK_INTERVAL);
    }
    Ok(())
}

fn accept_orders(daemon: &Daemon, wal_receiver: &Arc<WalReceiver>) {
    while let Ok(connection) = daemon.connect() {
        let Ok((order, _)) = connection.receive::<WalReceiverOrder>() else { continue };
        // Only this thread sees the orders in their sequence.
        match order {
            WalReceiverOrder::Prove(_) => wal_receiver.shall_commits_wait.store(true, SeqCst),
            WalReceiverOrder::Release => wal_receiver.shall_commits_wait.store(false, SeqCst),
            _ => {}
        }
        let wal_receiver = Arc::clone(wal_receiver);
        let serve = move || {
            if let Err(obstacle) = wal_receiver.perform(order, &connection) {
                send_obstacle(&connection, obstacle);
            }
        };
        if task::thread(Branch::Root, "tap-order", serve).is_err() {
            return;
        }
    }
}

impl WalReceiver {
    fn perform(
        self: &Arc<Self>,
        order: WalReceiverOrder,
        daemon: &Connection,
    ) -> Result<(), WalReceiverObstacle> {
        match order {
            WalReceiverOrder::Watch => checks::watch(self, daemon),
            WalReceiverOrder::Stream { run, from } => stream::serve(self, daemon, run, from),
            WalReceiverOrder::Prove(run) => proof::prove(self, daemon, run),
            WalReceiverOrder::Release => {
                release::release(self)?;
                send(daemon, WalReceiverNews::Released, &[])
            }
            WalReceiverOrder::RemoveLine => {
                self.setting()?.remove_line()?;
                send(daemon, WalReceiverNews::LineRemoved, &[])
            }
            WalReceiverOrder::BeginBackup(run) => backup::serve(self, daemon, run),
            WalReceiverOrder::Confirm(_) | WalReceiverOrder::EndBackup => Err(out_of_turn()),
        }
    }

    fn setting(&self) -> Result<&Setting, WalReceiverObstacle> {
        self.setting.as_ref().ok_or_else(out_of_turn)
    }
}

fn send(
    daemon: &Connection,
    news: WalReceiverNews,
    payload: &[u8],
) -> Result<(), WalReceiverObstacle> {
    daemon.send(&WalReceiverReply::Ok(news), &[payload]).map_err(|_| cancelled())
}

fn send_obstacle(daemon: &Connection, obstacle: WalReceiverObstacle) {
    // A daemon that has closed the connection needs no reason.
    let _ = daemon.send(&WalReceiverReply::Err(obstacle), &[]);
}

fn cancelled() -> WalReceiverObstacle {
    WalReceiverObstacle::Failed("the daemon has canceled its order to the WAL receiver".to_owned())
}

fn out_of_turn() -> WalReceiverObstacle {
    WalReceiverObstacle::Failed("the WAL receiver was sent an order out of turn".to_owned())
}

fn failed(action: &str, error: impl std::fmt::Display) -> WalReceiverObstacle {
    WalReceiverObstacle::Failed(format!("cannot {action} in the replica of PostgreSQL: {error}"))
}
