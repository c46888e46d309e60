//! Forwards the WAL to the daemon, and acknowledges to the server only what the daemon confirms.

use super::checks::identify;
use super::session::{Session, new_slot_name, offer};
use super::{WalReceiver, send};
use crate::backend::locked;
use crate::daemon::Connection;
use jaco_kit::Stopwatch;
use jaco_wal::protocol::{self, ServerMessage, SessionKind, malformed};
use jaco_wire::agent::{ServerRun, WalReceiverNews, WalReceiverObstacle, WalReceiverOrder};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread::{park_timeout, scope};
use std::time::Duration;

/// The time after which an acknowledgement is repeated. One releases no commit if it arrives before
/// the server's sender has caught up, or has read the setting.
const REPEAT_INTERVAL: Duration = Duration::from_millis(100);

/// The longest time for which a server that stops waits for a confirmation.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);

/// The state that the threads of one stream share.
struct Stream<'a> {
    wal_receiver: &'a WalReceiver,
    daemon: &'a Connection,
    socket: UnixStream,
    received: AtomicU64,
    /// The server takes 0 for no LSN.
    confirmed: AtomicU64,
    has_ended: AtomicBool,
}

pub(super) fn serve(
    wal_receiver: &WalReceiver,
    daemon: &Connection,
    run: ServerRun,
    from: Option<u64>,
) -> Result<(), WalReceiverObstacle> {
    // The WAL receiver of a backup must release no commit.
    wal_receiver.setting()?;
    let is_wanted = || daemon.is_open();
    let mut session = Session::open(&wal_receiver.server, SessionKind::Stream, &is_wanted)?;
    let slot = new_slot_name();
    session.row::<4>(&format!("CREATE_REPLICATION_SLOT {slot} TEMPORARY PHYSICAL RESERVE_WAL"))?;
    let tablespaces = wal_receiver.server.tablespaces_stamp()?;
    let (current, written) = identify(&wal_receiver.server, &mut session)?;
    if current != run {
        return Err(WalReceiverObstacle::NewRun);
    }
    let start = from.unwrap_or(written - written % run.segment_bytes);
    if start > written {
        return Err(WalReceiverObstacle::Gap);
    }
    session.start_stream(Some(&slot), start)?;
    // The server reports a missing segment only when it reads that.
    if start < written {
        session.await_wal()?;
    }
    send(daemon, WalReceiverNews::Streaming(start), &[])?;
    let stream = Stream {
        wal_receiver,
        daemon,
        socket: session.clone_socket()?,
        received: AtomicU64::new(start),
        confirmed: AtomicU64::new(0),
        has_ended: AtomicBool::new(false),
    };
    scope(|scope| {
        scope.spawn(|| stream.receive_confirmations());
        let repeater = scope.spawn(|| stream.repeat_acknowledgements());
        let result = stream.forward(&mut session, tablespaces);
        stream.end();
        daemon.stop_receiving();
        repeater.thread().unpark();
        result
    })
}

impl Stream<'_> {
    fn forward(
        &self,
        session: &mut Session<'_>,
        tablespaces: (i64, i64),
    ) -> Result<(), WalReceiverObstacle> {
        loop {
            let Some(ServerMessage::Wal(chunk, bytes)) = session.poll()? else { continue };
            if chunk.start != self.received.load(SeqCst) {
                return Err(malformed());
            }
            // A recovery fails at a tablespace whose directory the standby lacks.
            if self.wal_receiver.server.tablespaces_stamp()? != tablespaces {
                return Err(WalReceiverObstacle::NewRun);
            }
            self.received.fetch_add(bytes.len() as u64, SeqCst);
            send(self.daemon, WalReceiverNews::Wal(chunk), &bytes)?;
        }
    }

    fn receive_confirmations(&self) {
        let mut orders = self.daemon.frames();
        while let Ok((WalReceiverOrder::Confirm(position), _)) = orders.receive() {
            // The server would keep an LSN beyond its WAL, and let no commit before it wait.
            self.confirmed.fetch_max(position.min(self.received.load(SeqCst)), SeqCst);
            self.acknowledge();
        }
        self.end();
    }

    /// Also ends a stream that keeps the server from stopping, which waits until all WAL is acknowledged.
    fn repeat_acknowledgements(&self) {
        let mut waiting = Stopwatch::start();
        while !self.has_ended.load(SeqCst) {
            self.acknowledge();
            let is_behind = self.confirmed.load(SeqCst) < self.received.load(SeqCst);
            if !is_behind || !self.wal_receiver.server.is_stopping() {
                waiting = Stopwatch::start();
            } else if waiting.elapsed() > STOP_TIMEOUT {
                self.end();
            }
            park_timeout(REPEAT_INTERVAL);
        }
    }

    fn acknowledge(&self) {
        let _acknowledging = locked(&self.wal_receiver.acknowledging);
        offer(&self.socket, &protocol::acknowledgement(self.confirmed.load(SeqCst)));
    }

    /// Gives up the slot, also while the daemon takes no WAL.
    fn end(&self) {
        self.has_ended.store(true, SeqCst);
        offer(&self.socket, protocol::TERMINATE);
        // It fails only if the connection has ended already.
        let _ = self.socket.shutdown(Shutdown::Both);
    }
}
