//! Copies bytes in both directions after a protocol upgrade, such as WebSocket.

use crate::http::lifecycle::{LINGER, Phase};
use crate::http::upstream::http1::connection::UpstreamConnection;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use jaco_ingress_core::{WebSocketScanner, going_away};
use std::cell::Cell;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf};

/// The settings of a tunnel.
pub(crate) struct TunnelOptions {
    /// Idle timeout. Zero disables it.
    pub(crate) idle: Duration,
    /// True if the proxy should send WebSocket close frames when it ends the tunnel.
    pub(crate) is_websocket: bool,
    pub(crate) phase: tokio::sync::watch::Receiver<Phase>,
    /// Returns true if the replica has left the routing table.
    pub(crate) is_retired: Box<dyn Fn() -> bool>,
}

/// One direction.
struct Direction<F, T> {
    from: ReadHalf<F>,
    to: WriteHalf<T>,
    /// Frame boundaries of the completely written bytes; `None` for other protocols.
    frames: Option<WebSocketScanner>,
    is_writing: bool,
    to_client: bool,
}

/// Copies until both sides close, the idle timeout expires or the proxy stops.
pub(crate) async fn run(
    client: OnUpgrade,
    replica: UpstreamConnection,
    options: TunnelOptions,
) -> io::Result<()> {
    let client = client.await.map_err(io::Error::other)?;
    let (from_client, to_client) = tokio::io::split(TokioIo::new(client));
    let (from_replica, to_replica) = tokio::io::split(replica);
    let mut inbound = Direction::new(from_client, to_replica, options.is_websocket, false);
    let mut outbound = Direction::new(from_replica, to_client, options.is_websocket, true);
    let activity = Cell::new(0);
    let upstream = async {
        inbound.copy(&activity).await?;
        inbound.to.shutdown().await
    };
    let downstream = async {
        let copied = outbound.copy(&activity).await;
        // Most programs exit on their stop signal without sending a close frame.
        if (options.is_retired)() {
            outbound.send_close_frame().await?;
        }
        copied?;
        outbound.to.shutdown().await
    };
    tokio::select! {
        ended = async { tokio::try_join!(upstream, downstream) } => return ended.map(|_| ()),
        () = idle_timeout(&activity, options.idle) => return Err(io::ErrorKind::TimedOut.into()),
        () = Phase::ending_streams(options.phase) => {}
    }
    let closing = async { tokio::join!(inbound.close(), outbound.close()) };
    // Reading on keeps a reset from discarding the close frames. Either side may have disconnected,
    // or may never stop sending.
    let _ = tokio::time::timeout(LINGER, closing).await;
    Ok(())
}

async fn idle_timeout(activity: &Cell<u64>, idle: Duration) {
    if idle.is_zero() {
        return std::future::pending().await;
    }
    loop {
        let before = activity.get();
        tokio::time::sleep(idle).await;
        if activity.get() == before {
            return;
        }
    }
}

impl<F: AsyncRead, T: AsyncWrite> Direction<F, T> {
    fn new(from: ReadHalf<F>, to: WriteHalf<T>, is_websocket: bool, to_client: bool) -> Self {
        let frames = is_websocket.then(WebSocketScanner::default);
        Direction { from, to, frames, is_writing: false, to_client }
    }

    async fn copy(&mut self, activity: &Cell<u64>) -> io::Result<()> {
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
            if let Some(frames) = &mut self.frames {
                frames.feed(&buffer[..count]);
            }
            activity.set(activity.get() + 1);
        }
    }

    /// Sends a close frame if possible, shuts down the writer and drains the reader.
    async fn close(&mut self) -> io::Result<()> {
        self.send_close_frame().await?;
        self.to.shutdown().await?;
        tokio::io::copy(&mut self.from, &mut tokio::io::sink()).await.map(|_| ())
    }

    async fn send_close_frame(&mut self) -> io::Result<()> {
        // After a cancelled write, the position within the frame is unknown.
        if self.frames.take().is_some_and(|frames| frames.may_close()) && !self.is_writing {
            self.to.write_all(going_away(self.to_client)).await?;
        }
        self.to.flush().await
    }
}
