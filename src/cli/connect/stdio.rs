//! The standard streams of this process as the ends of a session, with a thread each: they may be
//! files, and must not be made non-blocking for the other processes that share them.

use jaco_endpoints::frame::{Control, Frame, READ_SIZE, STDERR, STDIN, Size};
use rustix::io::Errno;
use rustix::process::getpgrp;
use rustix::termios::{OptionalActions, Termios, tcgetattr, tcgetpgrp, tcgetwinsize, tcsetattr};
use std::io::{self, IsTerminal};
use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// Blocks that wait for a standard stream, or for the session.
pub(crate) const QUEUED: usize = 8;

/// Output, after its channel.
pub(crate) type Block = (u32, Vec<u8>);

/// The input of a command in a container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Input {
    Standard,
    Empty,
}

impl Input {
    /// Returns standard input, unless it is refused or is the terminal of another process group. The
    /// kernel suspends a process that reads or configures that, as one under `timeout` would.
    pub(crate) fn choose(is_refused: bool) -> Input {
        let is_in_background = tcgetpgrp(io::stdin()).is_ok_and(|group| group != getpgrp());
        if is_refused || is_in_background { Input::Empty } else { Input::Standard }
    }

    /// Returns the size of the terminal, if both input and output are one.
    pub(crate) fn terminal_size(self) -> Option<Size> {
        if self == Input::Empty || !io::stdin().is_terminal() {
            return None;
        }
        let size = tcgetwinsize(io::stdout()).ok()?;
        Some(Size { columns: size.ws_col, rows: size.ws_row })
    }
}

/// Reads standard input in the background. The last item is [`Control::End`] or an error.
pub(crate) fn read_input(input: Input) -> mpsc::Receiver<io::Result<Frame>> {
    let (sender, frames) = mpsc::channel(QUEUED);
    if input == Input::Empty {
        // The queue has room.
        let _ = sender.try_send(Ok(Control::End { channel: STDIN }.into()));
        return frames;
    }
    std::thread::spawn(move || {
        let mut buffer = vec![0; READ_SIZE];
        let last = loop {
            match patiently(|| rustix::io::read(io::stdin(), &mut buffer)) {
                Ok(0) => break Ok(Control::End { channel: STDIN }.into()),
                Ok(size) => {
                    _ = sender.blocking_send(Ok(Frame::Data(STDIN, buffer[..size].to_vec())))
                }
                Err(error) => break Err(error),
            }
        };
        let _ = sender.blocking_send(last);
    });
    frames
}

/// Writes each block to the stream of its channel in the background. The result comes after the
/// sender is dropped and all is written, or at the first error.
pub(crate) fn write_output() -> (mpsc::Sender<Block>, oneshot::Receiver<io::Result<()>>) {
    let (sender, mut blocks) = mpsc::channel(QUEUED);
    let (done, result) = oneshot::channel();
    std::thread::spawn(move || {
        let out = io::stdout();
        let err = io::stderr();
        let written = std::iter::from_fn(|| blocks.blocking_recv()).try_for_each(
            |(channel, bytes): Block| {
                write_all(if channel == STDERR { err.as_fd() } else { out.as_fd() }, &bytes)
            },
        );
        let _ = done.send(written);
    });
    (sender, result)
}

fn write_all(stream: BorrowedFd<'_>, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        bytes = &bytes[patiently(|| rustix::io::write(stream, bytes))?..];
    }
    Ok(())
}

/// Repeats a call on a stream that another process has made non-blocking.
#[expect(clippy::disallowed_methods, reason = "the thread has nothing else to do")]
fn patiently(mut call: impl FnMut() -> Result<usize, Errno>) -> io::Result<usize> {
    loop {
        match call() {
            Err(Errno::AGAIN | Errno::INTR) => std::thread::sleep(Duration::from_millis(1)),
            result => return Ok(result?),
        }
    }
}

/// Passes every key on, until it is dropped.
pub(crate) struct RawMode(Termios);

impl RawMode {
    pub(crate) fn enter() -> io::Result<RawMode> {
        let before = tcgetattr(io::stdin())?;
        let mut raw = before.clone();
        raw.make_raw();
        tcsetattr(io::stdin(), OptionalActions::Now, &raw)?;
        Ok(RawMode(before))
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        // The terminal may be gone.
        let _ = tcsetattr(io::stdin(), OptionalActions::Now, &self.0);
    }
}
