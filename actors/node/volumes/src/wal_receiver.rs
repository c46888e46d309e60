//! The daemon's handle of a WAL receiver, the agent beside a server of PostgreSQL (ADR 0099).
//!
//! Orders run side by side. [`WalReceiverOrder`] has their meanings.

mod replies;
mod server;

pub(crate) use server::Server;

use crate::agent::{Agent, Connection};
use crate::volumes::Volumes;
use bytes::Bytes;
use jaco_kit::task;
use jaco_wire::agent::{
    BackupEnd, Outcome, ServerCheck, ServerRun, Task, WalChunk, WalReceiverNews,
    WalReceiverObstacle, WalReceiverOrder,
};
use replies::{Orders, Replies, lost, out_of_turn};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use tokio::sync::{Mutex, mpsc, watch};

/// The work for which a WAL receiver is started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WalReceiverUse {
    Standby {
        may_commits_wait: bool,
    },
    /// It changes no setting and has no stream, so it can run beside the WAL receiver of a standby.
    Backup,
}

/// A running WAL receiver. Dropping the last clone ends it, and releases no commit.
#[derive(Clone, Debug)]
pub(crate) struct WalReceiver {
    /// The WAL receiver opens the next connection once it has an order on this one.
    spare: Arc<Mutex<mpsc::Receiver<Connection>>>,
    end: watch::Receiver<Option<WalReceiverObstacle>>,
    /// The LSN of the latest proof.
    proved: Arc<AtomicU64>,
}

impl WalReceiver {
    /// Starts a WAL receiver, which needs no login for that.
    pub(crate) async fn start(
        volumes: &Volumes,
        server: &Server,
        purpose: WalReceiverUse,
    ) -> Result<WalReceiver, WalReceiverObstacle> {
        let task = Task::WalReceiver(server.task(purpose));
        let agent = Agent::start_beside(volumes, server.process.clone(), task).await;
        let agent = agent.map_err(|fault| WalReceiverObstacle::NoWalReceiver(fault.message))?;
        let (connections, spare) = mpsc::channel(1);
        let (ended, end) = watch::channel(None);
        tokio::spawn(task::isolated("wal-receiver", async move {
            ended.send_replace(Some(accept_connections(agent, connections).await));
        }));
        Ok(WalReceiver { spare: Arc::new(Mutex::new(spare)), end, proved: Arc::default() })
    }

    /// Waits for the end of the WAL receiver, which also ends with its server. Cancel safe.
    pub(crate) async fn ended(&self) -> WalReceiverObstacle {
        let mut end = self.end.clone();
        let cause = end.wait_for(Option::is_some).await;
        cause.ok().and_then(|cause| cause.clone()).unwrap_or_else(lost)
    }

    pub(crate) async fn watch(&self) -> Result<Checks, WalReceiverObstacle> {
        let (replies, _orders) = self.order(WalReceiverOrder::Watch).await?;
        Ok(Checks { replies, _orders, proved: Arc::clone(&self.proved) })
    }

    pub(crate) async fn stream(
        &self,
        run: ServerRun,
        from: Option<u64>,
    ) -> Result<(WalReader, Confirmer), WalReceiverObstacle> {
        let (mut replies, orders) = self.order(WalReceiverOrder::Stream { run, from }).await?;
        let (WalReceiverNews::Streaming(start), _) = replies.next().await? else {
            return Err(out_of_turn());
        };
        Ok((WalReader { start, replies }, Confirmer(orders)))
    }

    /// Makes commits wait. Returns an LSN after all that have not waited.
    pub(crate) async fn prove(&self, run: ServerRun) -> Result<u64, WalReceiverObstacle> {
        let WalReceiverNews::Proved(position) = self.call(WalReceiverOrder::Prove(run)).await?
        else {
            return Err(out_of_turn());
        };
        self.proved.store(position, SeqCst);
        Ok(position)
    }

    /// Lets all commits return. The WAL receiver goes on with that if this call is dropped.
    pub(crate) async fn release(&self) -> Result<(), WalReceiverObstacle> {
        self.call(WalReceiverOrder::Release).await.map(drop)
    }

    pub(crate) async fn remove_line(&self) -> Result<(), WalReceiverObstacle> {
        self.call(WalReceiverOrder::RemoveLine).await.map(drop)
    }

    pub(crate) async fn begin_backup(
        &self,
        run: ServerRun,
    ) -> Result<BackupSession, WalReceiverObstacle> {
        let (mut replies, orders) = self.order(WalReceiverOrder::BeginBackup(run)).await?;
        let (WalReceiverNews::BackupBegun(start), _) = replies.next().await? else {
            return Err(out_of_turn());
        };
        Ok(BackupSession { start, replies, orders })
    }

    async fn call(&self, order: WalReceiverOrder) -> Result<WalReceiverNews, WalReceiverObstacle> {
        let (mut replies, _orders) = self.order(order).await?;
        Ok(replies.next().await?.0)
    }

    async fn order(
        &self,
        order: WalReceiverOrder,
    ) -> Result<(Replies, Orders), WalReceiverObstacle> {
        let spare = self.spare.lock().await.recv().await;
        let Some(connection) = spare else { return Err(self.ended().await) };
        let (replies, mut orders) = replies::split(connection);
        orders.send(order).await?;
        Ok((replies, orders))
    }
}

/// Runs the agent until it ends or its handles are dropped, and returns the cause.
async fn accept_connections(
    agent: Agent,
    connections: mpsc::Sender<Connection>,
) -> WalReceiverObstacle {
    let result = agent.run_promptly(|socket| async move {
        while let Ok(room) = connections.reserve().await {
            tokio::select! {
                accepted = socket.accept() => room.send(accepted?),
                () = connections.closed() => {}
            }
        }
        Ok(Outcome::Done)
    });
    match result.await {
        Ok(_) => WalReceiverObstacle::NoWalReceiver("PostgreSQL has stopped".to_owned()),
        Err(fault) => WalReceiverObstacle::NoWalReceiver(fault.message),
    }
}

/// The checks of a server. The WAL receiver undoes `ALTER SYSTEM` for as long as they are read.
#[derive(Debug)]
pub(crate) struct Checks {
    replies: Replies,
    _orders: Orders,
    proved: Arc<AtomicU64>,
}

impl Checks {
    /// Waits for the next check. Only [`WalReceiverObstacle::NoWalReceiver`] is final. Cancel safe.
    pub(crate) async fn next(&mut self) -> Result<ServerCheck, WalReceiverObstacle> {
        loop {
            let (WalReceiverNews::Checked(check), _) = self.replies.next().await? else {
                return Err(out_of_turn());
            };
            // A check that a proof has overtaken would report the setting as lifted.
            if check.written >= self.proved.load(SeqCst) {
                return Ok(check);
            }
        }
    }
}

/// The WAL of a stream. The server keeps what is not read.
#[derive(Debug)]
pub(crate) struct WalReader {
    /// The LSN of the first byte.
    pub(crate) start: u64,
    replies: Replies,
}

impl WalReader {
    /// Waits for the next bytes. Each error is final. Cancel safe.
    pub(crate) async fn next(&mut self) -> Result<(WalChunk, Bytes), WalReceiverObstacle> {
        let (WalReceiverNews::Wal(chunk), bytes) = self.replies.next().await? else {
            return Err(out_of_turn());
        };
        Ok((chunk, bytes))
    }
}

/// The way back of a stream. Dropping it ends the stream and its slot.
#[derive(Debug)]
pub(crate) struct Confirmer(Orders);

impl Confirmer {
    /// Lets the commits before this LSN return, as far as the stream has had their WAL.
    pub(crate) async fn confirm(&mut self, position: u64) {
        // If the stream has ended, its reader gets the cause.
        let _ = self.0.send(WalReceiverOrder::Confirm(position)).await;
    }
}

/// A backup that has begun. With [`WalReceiverUse::Backup`], the server keeps its WAL until this is
/// dropped.
#[derive(Debug)]
pub(crate) struct BackupSession {
    /// The LSN at which its recovery starts.
    pub(crate) start: u64,
    replies: Replies,
    orders: Orders,
}

impl BackupSession {
    pub(crate) async fn end(&mut self) -> Result<BackupEnd, WalReceiverObstacle> {
        self.orders.send(WalReceiverOrder::EndBackup).await?;
        let (WalReceiverNews::BackupEnded(end), _) = self.replies.next().await? else {
            return Err(out_of_turn());
        };
        Ok(end)
    }
}
