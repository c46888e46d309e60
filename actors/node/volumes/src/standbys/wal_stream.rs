//! The standby's end of streamed WAL: one agent, and one call of the source after the other.
//!
//! It outlasts the attempts of the maintenance, because commits must not wait for those.

use super::calls::StreamWal;
use super::copies::Copies;
use super::{Held, interrupted, lock, now};
use crate::agent::{Agent, Connection, Socket, unexpected};
use crate::volumes::Volumes;
use futures_util::{StreamExt, TryStreamExt, stream};
use jaco_model::Fault;
use jaco_model::entity::StandbyPlace;
use jaco_peers::rpc::{Items, Raw};
use jaco_wire::agent::{Outcome, Request, StandbyState, WalConfirmation, WalReply, encode};
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncWriteExt, BufReader};
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::time::{sleep, timeout};

/// The time between two calls, for which commits may be waiting.
const CALL_DELAY: Duration = Duration::from_millis(200);
/// A source sends a beat each second.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// The WAL of one standby.
#[derive(Clone)]
pub(super) struct WalStream {
    pub(super) volumes: Volumes,
    pub(super) place: StandbyPlace,
    pub(super) held: Arc<Mutex<Held>>,
}

impl WalStream {
    /// Confirms WAL until `ended`, or returns the state of copies that have diverged.
    pub(super) async fn run(
        &self,
        ended: impl Future<Output = ()>,
    ) -> Result<Option<StandbyState>, Fault> {
        let mut ended = pin!(ended);
        let agent = tokio::select! {
            biased;
            () = &mut ended => return Ok(None),
            started = self.start_agent() => started?,
        };
        let worker = &self.volumes.standbys.sync.worker;
        let serve = |socket| async move {
            tokio::select! {
                biased;
                () = ended => Ok(Outcome::Done),
                Err(fault) = worker.run(self.clone().serve(socket)) => Err(fault),
            }
        };
        match agent.run_with(serve).await? {
            Outcome::Done => Ok(None),
            Outcome::Standby(found) => Ok(Some(found)),
            other => Err(unexpected(&other)),
        }
    }

    async fn start_agent(&self) -> Result<Agent, Fault> {
        let state = self.volumes.state();
        let copies = Copies::of_standby(&self.volumes, &state, self.place.id).await?;
        let (mounts, task) = copies.wal_task().await?;
        Agent::start(&self.volumes, mounts, task).await
    }

    async fn serve(self, socket: Socket) -> Result<!, Fault> {
        loop {
            let mut pipe = socket.accept().await?;
            if let Ok((Request::Pipe, _)) = pipe.receive().await
                && let Err(fault) = self.relay(pipe).await
            {
                tracing::debug!(id = self.place.id, %fault, "a WAL stream has ended");
            }
            sleep(CALL_DELAY).await;
        }
    }

    async fn relay(&self, pipe: Connection) -> Result<(), Fault> {
        let (from_agent, to_agent) = pipe.into_stream().into_split();
        let held = Arc::clone(&self.held);
        let replies = replies(from_agent).inspect_ok(move |reply| record(&held, reply));
        let call = StreamWal { standby: self.place.id };
        let frames = self.volumes.cluster.rpc().duplex(&self.place.source, call, replies.boxed());
        let held = Arc::clone(&self.held);
        let frames = frames.inspect_ok(move |_| lock(&held).silent_since = now());
        deliver(frames.boxed(), to_agent).await
    }
}

fn replies(agent: OwnedReadHalf) -> Items<WalReply> {
    let next = |mut connection: Connection<BufReader<OwnedReadHalf>>| async move {
        let (reply, _) = connection.receive::<WalReply>().await.ok()?;
        Some((Ok(reply), connection))
    };
    stream::unfold(Connection::over(BufReader::new(agent)), next).boxed()
}

fn record(held: &Mutex<Held>, reply: &WalReply) {
    let WalReply::Confirmed(WalConfirmation { beat: Some(_), time, .. }) = *reply else { return };
    let mut held = lock(held);
    held.wal_fault = None;
    if let Some(time) = time {
        held.tracker.wal_reached(time, now());
        held.wal_time = held.wal_time.max(Some(time));
    }
}

async fn deliver(mut frames: Items<Raw>, mut agent: OwnedWriteHalf) -> Result<(), Fault> {
    let silent = |_| interrupted("the source is silent");
    let closed = |_| interrupted("the agent has ended");
    while let Some(Raw(frame)) = timeout(SILENCE_MAX, frames.try_next()).await.map_err(silent)?? {
        // One write wakes the agent once.
        let mut bytes = encode(&(), frame.len()).map_err(closed)?;
        bytes.extend_from_slice(&frame);
        agent.write_all(&bytes).await.map_err(closed)?;
    }
    Ok(())
}
