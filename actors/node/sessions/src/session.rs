//! The life of a session: its task, its frames, and the ways in which it ends.

use crate::calls::Container;
use crate::list::SessionList;
use futures_util::{StreamExt, stream};
use jaco_endpoints::frame::{Control, Decoder, Frame};
use jaco_kit::task;
use jaco_link::{CLIENT_SILENCE_MAX, next_or_ping, unless_silent};
use jaco_model::work::{OpenSession, SessionKind};
use jaco_model::{ErrorCode, Fault, InstanceId};
use jaco_peers::rpc::{Items, Raw};
use jaco_runtime::{DriverHandle, Engine, EngineFault};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;

/// The time that a stopping daemon gives its sessions to end.
const CLOSE_WITHIN: Duration = Duration::from_secs(2);
/// A longer wait for a copy draws a notice.
const QUIET_WAIT: Duration = Duration::from_secs(1);
/// Frames that wait for the client. With more, the session waits.
const QUEUED_FRAMES: usize = 8;

/// The sessions of this node. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Sessions {
    is_closed: watch::Sender<bool>,
    pub(crate) list: SessionList,
}

/// Returns a clause that says that an instance is stopping, and why.
pub type ExplainStop = Arc<dyn Fn(&InstanceId) -> String + Send + Sync>;

/// The parts of the daemon that every session uses.
#[derive(Clone)]
pub(crate) struct Daemon {
    pub(crate) driver: DriverHandle,
    pub(crate) explain_stop: ExplainStop,
}

/// The means of one session.
pub(crate) struct Session {
    pub(crate) driver: DriverHandle,
    explain_stop: ExplainStop,
    pub(crate) engine: Engine,
    pub(crate) container: Container,
    pub(crate) output: Output,
}

impl Session {
    /// Says that the container is stopping, and why.
    pub(crate) fn explain_stop(&self) -> String {
        (self.explain_stop)(&self.container.instance)
    }

    /// Waits while a copy locks the container.
    pub(crate) async fn await_copies(&self) -> Result<(), Fault> {
        let Container { id, instance, .. } = &self.container;
        if timeout(QUIET_WAIT, self.engine.until_unlocked(id)).await.is_err() {
            self.output.notice(format!("Waiting for a `jaco cp` that locks {instance}")).await?;
            self.engine.until_unlocked(id).await;
        }
        Ok(())
    }
}

impl Sessions {
    /// Ends all sessions and refuses new ones. Their commands are killed, which the end of this
    /// process would not do.
    pub async fn close(&self) {
        self.is_closed.send_replace(true);
        let _ = timeout(CLOSE_WITHIN, self.is_closed.closed()).await;
    }

    /// Runs `work`, which returns an exit code, and returns the frames for the client. With a
    /// `kind`, the session is listed meanwhile.
    ///
    /// A daemon that has just started gets sessions before its first connection to the engine, so
    /// those wait for it.
    pub(crate) fn start<F: Future<Output = Result<u8, Fault>> + Send + 'static>(
        &self,
        Daemon { driver, explain_stop }: Daemon,
        container: Container,
        kind: Option<SessionKind>,
        input: Items<Raw>,
        work: impl FnOnce(Session, Input) -> F + Send + 'static,
    ) -> Items<Raw> {
        let sessions = self.clone();
        let started = async move {
            let Some(engine) = driver.connected_engine().await else {
                return stream::iter([Err(silent_engine(&container))]).boxed();
            };
            let (sender, frames) = mpsc::channel(QUEUED_FRAMES);
            let input = Input { pieces: input, decoder: Decoder::default() };
            let output = Output(sender.clone());
            let instance = container.instance.clone();
            let listed = kind.map(|kind| sessions.list.add(OpenSession { instance, kind }));
            let work =
                Box::pin(work(Session { driver, explain_stop, engine, container, output }, input));
            let mut is_closed = sessions.is_closed.subscribe();
            tokio::spawn(task::isolated("session", async move {
                let ended = tokio::select! {
                    biased;
                    _ = is_closed.wait_for(|is_closed| *is_closed) => Err(stopping()),
                    () = sender.closed() => return,
                    ended = work => ended,
                };
                drop(listed);
                drop(is_closed);
                let last = ended
                    .map_or_else(|error| Control::Failed { error }, |code| Control::Exit { code });
                let _ = sender.send(last.into()).await;
            }));
            encoded(frames)
        };
        stream::once(started).flatten().boxed()
    }
}

/// The client's frames.
pub(crate) struct Input {
    pieces: Items<Raw>,
    decoder: Decoder,
}

impl Input {
    /// Returns the next frame. Fails if the client is lost: data is whole only with [`Control::End`].
    pub(crate) async fn next(&mut self) -> Result<Frame, Fault> {
        loop {
            match self.decoder.frame()? {
                Some(Frame::Control(Control::Ping | Control::Unknown)) => continue,
                Some(frame) => return Ok(frame),
                None => {}
            }
            let piece =
                unless_silent(CLIENT_SILENCE_MAX, self.pieces.next()).await.ok_or_else(|| {
                    let message =
                        format!("the client was silent for {} s", CLIENT_SILENCE_MAX.as_secs());
                    Fault::new(ErrorCode::Canceled, message)
                })?;
            let Raw(piece) = piece.ok_or_else(lost)??;
            self.decoder.buffer().extend_from_slice(&piece);
        }
    }
}

/// The way to the client.
#[derive(Clone)]
pub(crate) struct Output(pub(crate) mpsc::Sender<Frame>);

impl Output {
    /// Sends a frame, as fast as the client reads.
    pub(crate) async fn send(&self, frame: impl Into<Frame>) -> Result<(), Fault> {
        self.0.send(frame.into()).await.map_err(|_| lost())
    }

    pub(crate) async fn notice(&self, message: String) -> Result<(), Fault> {
        self.send(Control::Notice { message }).await
    }
}

/// Converts an error of the engine.
pub(crate) fn engine_fault(container: &Container, fault: &EngineFault) -> Fault {
    Fault::new(ErrorCode::DockerError, format!("{}: {}", container.instance, fault.reason))
        .with_engine_operation(fault.op)
}

/// Returns the frames as they are sent, with pings in between.
fn encoded(frames: mpsc::Receiver<Frame>) -> Items<Raw> {
    let encoded = stream::unfold(frames, |mut frames| async {
        Some((Ok(Raw(next_or_ping(&mut frames).await?.to_bytes())), frames))
    });
    encoded.boxed()
}

fn silent_engine(container: &Container) -> Fault {
    let message = format!("the Docker Engine of {} does not answer", container.instance);
    Fault::new(ErrorCode::DockerError, message)
}

fn lost() -> Fault {
    Fault::new(ErrorCode::Unreachable, "the connection to the client is lost")
}

fn stopping() -> Fault {
    Fault::new(ErrorCode::Canceled, "the daemon of the container's node is stopping")
}
