//! Copies bytes in both directions after a protocol upgrade, such as WebSocket.

use super::driver::Phase;
use super::replica::Wire;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use jaco_ingress_core::{Messages, going_away};
use std::cell::Cell;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf};

/// Time to keep reading after the close frames, so that a reset does not discard them.
const LISTEN: Duration = Duration::from_secs(1);

/// The settings of a tunnel.
pub(super) struct Terms {
    /// Idle timeout. Zero disables it.
    pub(super) idle: Duration,
    /// True if the proxy should send WebSocket close frames when it ends the tunnel.
    pub(super) is_websocket: bool,
    pub(super) phase: tokio::sync::watch::Receiver<Phase>,
    /// Returns true if the replica has left the routing table.
    pub(super) is_retired: Box<dyn Fn() -> bool>,
}

/// One direction.
struct Lane<F, T> {
    from: ReadHalf<F>,
    to: WriteHalf<T>,
    /// Frame boundaries of the completely written bytes; `None` for other protocols.
    messages: Option<Messages>,
    is_writing: bool,
    to_client: bool,
}

/// Copies until both sides close, the idle timeout expires or the proxy stops.
pub(super) async fn run(client: OnUpgrade, replica: Wire, terms: Terms) -> io::Result<()> {
    let client = client.await.map_err(io::Error::other)?;
    let (from_client, to_client) = tokio::io::split(TokioIo::new(client));
    let (from_replica, to_replica) = tokio::io::split(replica);
    let mut there = Lane::new(from_client, to_replica, terms.is_websocket, false);
    let mut back = Lane::new(from_replica, to_client, terms.is_websocket, true);
    let moved = Cell::new(0);
    let upstream = async {
        there.copy(&moved).await?;
        there.to.shutdown().await
    };
    let downstream = async {
        let copied = back.copy(&moved).await;
        // Most programs exit on their stop signal without sending a close frame.
        if (terms.is_retired)() {
            back.say_going_away().await?;
        }
        copied?;
        back.to.shutdown().await
    };
    tokio::select! {
        ended = async { tokio::try_join!(upstream, downstream) } => return ended.map(|_| ()),
        () = silence(&moved, terms.idle) => return Err(io::ErrorKind::TimedOut.into()),
        () = Phase::stopping(terms.phase) => {}
    }
    let parting = async { tokio::join!(there.part(), back.part()) };
    // Either side may have disconnected, or may never stop sending.
    let _ = tokio::time::timeout(LISTEN, parting).await;
    Ok(())
}

async fn silence(moved: &Cell<u64>, idle: Duration) {
    if idle.is_zero() {
        return std::future::pending().await;
    }
    loop {
        let before = moved.get();
        tokio::time::sleep(idle).await;
        if moved.get() == before {
            return;
        }
    }
}

impl<F: AsyncRead, T: AsyncWrite> Lane<F, T> {
    fn new(from: ReadHalf<F>, to: WriteHalf<T>, is_websocket: bool, to_client: bool) -> Self {
        let messages = is_websocket.then(Messages::default);
        Lane { from, to, messages, is_writing: false, to_client }
    }

    async fn copy(&mut self, moved: &Cell<u64>) -> io::Result<()> {
        let mut buffer = vec![0; 16 * 1024];
        loop {
            let count = self.from.read(&mut buffer).await?;
            if count == 0 {
                return Ok(());
            }
            self.is_writing = true;
            self.to.write_all(&buffer[..count]).await?;
            self.to.flush().await?;
            self.is_writing = false;
            if let Some(messages) = &mut self.messages {
                messages.follow(&buffer[..count]);
            }
            moved.set(moved.get() + 1);
        }
    }

    /// Sends a close frame if possible, shuts down the writer and drains the reader.
    async fn part(&mut self) -> io::Result<()> {
        self.say_going_away().await?;
        self.to.shutdown().await?;
        tokio::io::copy(&mut self.from, &mut tokio::io::sink()).await.map(|_| ())
    }

    async fn say_going_away(&mut self) -> io::Result<()> {
        // After a cancelled write, the position within the frame is unknown.
        if self.messages.take().is_some_and(|messages| messages.may_close()) && !self.is_writing {
            self.to.write_all(going_away(self.to_client)).await?;
        }
        self.to.flush().await
    }
}
