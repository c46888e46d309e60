//! Connects a copy session to a thread that reads or writes local files.

use crate::connect::client::Client;
use crate::connect::ssh::printable;
use crate::connect::stdio::QUEUED;
use crate::{Failure, Globals, Outcome, notice};
use jaco_endpoints::frame::{Control, Frame, READ_SIZE, STDIN, STDOUT};
use jaco_endpoints::{Body, CopyFiles};
use jaco_model::{ErrorCode, Fault};
use std::io::{self, Cursor, ErrorKind, Read, Write};
use std::path::PathBuf;
use std::thread::JoinHandle;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, oneshot};

/// The exit code of a program that SIGTERM has ended.
const TERMINATED: u8 = 143;

/// The thread's end of the session. Reading reaches its end only after the node has reported success.
pub(super) struct Node {
    received: mpsc::Receiver<Frame>,
    /// The rest of the last frame; `None` after the end.
    unread: Option<Cursor<Vec<u8>>>,
    sender: mpsc::Sender<Frame>,
}

/// Runs a session and `work`, which returns the files that it has left out, until both have ended or
/// one has failed. After a failure, the thread ends at its next use of the [`Node`].
pub(super) fn run(
    globals: &Globals,
    client: &Client,
    call: CopyFiles,
    work: impl FnOnce(&mut Node) -> Result<Vec<PathBuf>, Failure> + Send + 'static,
) -> (Outcome, JoinHandle<()>) {
    let (sender, to_node) = mpsc::channel(QUEUED);
    let (to_thread, received) = mpsc::channel(QUEUED);
    let (done, worked) = oneshot::channel();
    let thread = std::thread::spawn(move || {
        let _ = done.send(work(&mut Node { received, unread: Some(Cursor::default()), sender }));
    });
    // A thread that takes no more frames reports the reason itself.
    let session = async move {
        let receive = async |frame| {
            match frame {
                Frame::Control(Control::Notice { message }) => {
                    notice(globals, &printable(&message))
                }
                Frame::Control(_) => {}
                Frame::Data(..) => _ = to_thread.send(frame).await,
            }
            Ok(())
        };
        client.duplex(call).await?.run(to_node, receive).await?;
        _ = to_thread.send(Control::End { channel: STDOUT }.into()).await;
        Ok(())
    };
    let worked = async { worked.await.map_err(|_| Failure::internal("the copy has panicked"))? };
    let copy = async {
        // Its default action would leave partial files.
        let terminated = async { signal(SignalKind::terminate()).ok()?.recv().await };
        tokio::select! {
            copied = async { tokio::try_join!(session, worked) } => copied,
            Some(()) = terminated => Err(Failure::Silent(TERMINATED)),
        }
    };
    let outcome = match client.until_interrupted(copy) {
        Some(Ok(((), skipped))) => {
            for path in skipped {
                notice(globals, &format!("{path:?} is a socket, pipe or device, and is left out"));
            }
            Ok(())
        }
        Some(Err(Failure::Fault(mut body))) => {
            body.error.message = printable(&body.error.message);
            // The node has ended the session. The exit code of `Canceled` would claim a Ctrl-C.
            if body.error.code == ErrorCode::Canceled {
                body.error.code = ErrorCode::NodeUnreachable;
            }
            Err(Failure::Fault(body))
        }
        Some(Err(silent)) => Err(silent),
        None => Err(Fault::new(ErrorCode::Canceled, "the copy was interrupted").into()),
    };
    (outcome, thread)
}

/// Converts an error of a local file or of an archive.
pub(super) fn failed(error: io::Error) -> Failure {
    let code = match error.kind() {
        ErrorKind::NotFound => ErrorCode::NotFound,
        ErrorKind::PermissionDenied => ErrorCode::PermissionDenied,
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => ErrorCode::StorageLow,
        ErrorKind::Other | ErrorKind::NotADirectory => ErrorCode::ValidationFailed,
        _ => ErrorCode::StorageFailed,
    };
    Fault::new(code, error.to_string()).into()
}

impl Node {
    /// Returns the node's first message.
    pub(super) fn plan<T: Body>(&mut self) -> Result<T, Failure> {
        match self.received.blocking_recv() {
            Some(Frame::Data(_, bytes)) => Ok(T::decode(bytes)?),
            _ => Err(failed(ended())),
        }
    }

    /// Tells the node that the archive is whole.
    pub(super) fn finish(&mut self) -> io::Result<()> {
        self.send(Control::End { channel: STDIN }.into())
    }

    fn send(&mut self, frame: Frame) -> io::Result<()> {
        self.sender.blocking_send(frame).map_err(|_| ended())
    }
}

impl Read for Node {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while let Some(unread) = &mut self.unread {
            let count = unread.read(buffer)?;
            if count > 0 || buffer.is_empty() {
                return Ok(count);
            }
            self.unread = match self.received.blocking_recv().ok_or_else(ended)? {
                Frame::Data(_, bytes) => Some(Cursor::new(bytes)),
                Frame::Control(_) => None,
            };
        }
        Ok(0)
    }
}

impl Write for Node {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let piece = &bytes[..bytes.len().min(READ_SIZE)];
        self.send(Frame::Data(STDIN, piece.to_vec())).map(|()| piece.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn ended() -> io::Error {
    io::Error::new(ErrorKind::ConnectionAborted, "the session has ended")
}
