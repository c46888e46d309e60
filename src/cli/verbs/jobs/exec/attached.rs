//! One command that has the standard streams, the terminal and the signals of this process.

use crate::connect::client::{Client, Duplex};
use crate::connect::ssh::printable;
use crate::connect::stdio::{Input, QUEUED, RawMode, read_input, write_output};
use crate::{Failure, Globals};
use jaco_endpoints::Exec;
use jaco_endpoints::frame::{Control, Frame, STDERR, Signal};
use jaco_model::{ErrorCode, Fault};
use std::cell::OnceCell;
use std::fmt::Display;
use std::future::pending;
use std::io::{self, ErrorKind};
use std::pin::{Pin, pin};
use std::time::Duration;
use tokio::signal::unix::{self, SignalKind, signal};
use tokio::sync::mpsc::{Sender, channel};
use tokio::time::{sleep, timeout};

/// The time for a command to end after a signal, before it is killed.
const GRACE: Duration = Duration::from_secs(10);
/// Ctrl-C also ends the writer of a pipe, and its end of input may be noticed before the signal.
const SIGNAL_DELAY: Duration = Duration::from_millis(30);
/// The exit code of a filter whose reader has left.
const BROKEN_PIPE: u8 = 141;

/// The end of a session.
#[derive(Debug)]
pub(crate) enum End {
    Exited(u8),
    /// The session has failed before the command's end.
    Cut(Failure),
    /// A signal was passed on. `code` is that of a program which it ends, and `exit` the command's.
    Signalled {
        code: u8,
        exit: Option<u8>,
    },
}

/// The use of this process's terminal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Terminal {
    Unused,
    Raw,
    /// Ctrl-C stays a signal until the first frame of output, which a node sends at the start.
    RawOnceStarted,
}

/// Runs the command and returns its exit code.
pub(crate) fn run(
    globals: &Globals,
    client: &Client,
    call: Exec,
    input: Input,
) -> Result<u8, Failure> {
    let terminal = if call.body.terminal.is_none() {
        Terminal::Unused
    } else if call.query.copy.is_some() || call.query.names_backup() {
        // Ctrl-C must end the wait for a large clone or backup.
        Terminal::RawOnceStarted
    } else {
        Terminal::Raw
    };
    client.block_on(async {
        let session = client.duplex(call).await?;
        let mut signals = Signals::catch()?;
        match relay(globals, session, input, terminal, &mut signals, pin!(async {})).await? {
            End::Exited(code) => Ok(code),
            End::Cut(failure) => Err(explain_cut(failure)),
            End::Signalled { code, exit } => Ok(exit.unwrap_or(code)),
        }
    })
}

/// Connects a session to the standard streams, and fails if one of them does. `after_signal` is
/// polled once a signal has been passed on.
pub(crate) async fn relay(
    globals: &Globals,
    session: Duplex<'_>,
    source: Input,
    terminal: Terminal,
    signals: &mut Signals,
    after_signal: Pin<&mut dyn Future<Output = ()>>,
) -> Result<End, Failure> {
    let has_terminal = terminal != Terminal::Unused;
    let raw = OnceCell::new();
    let enter_raw_mode = || {
        if has_terminal && raw.get().is_none() {
            let _ = raw.set(RawMode::enter().map_err(local_failure)?);
        }
        Ok::<_, Failure>(())
    };
    if terminal == Terminal::Raw {
        enter_raw_mode()?;
    }
    let (input, frames) = channel(QUEUED);
    let (output, written) = write_output();
    let receive = async move |frame| {
        let block = match frame {
            Frame::Data(channel, bytes) => enter_raw_mode().map(|()| (channel, bytes))?,
            Frame::Control(Control::Notice { message }) if !globals.quiet => {
                let end = if has_terminal { "\r\n" } else { "\n" };
                (STDERR, (printable(&message) + end).into_bytes())
            }
            Frame::Control(_) => return Ok(()),
        };
        // The writer reports its error.
        let _ = output.send(block).await;
        Ok(())
    };
    let mut command = pin!(async {
        let ended = async { Ok(session.run(frames, receive).await) };
        // What has arrived is written also after a failure.
        tokio::try_join!(ended, async { check_output(written.await) }).map(|(ended, ())| ended)
    });
    let (signal, code) = tokio::select! {
        biased;
        signal = signals.next() => signal,
        Err(failure) = send_input(source, &input) => return Err(failure),
        never = send_sizes(&input), if has_terminal => match never {},
        ended = &mut command => return Ok(ended?.map_or_else(End::Cut, End::Exited)),
    };
    // The input stays open from here on: it is not whole.
    let passed_on = async {
        let _ = input.send(Control::Signal { signal }.into()).await;
        after_signal.await;
        signals.next().await
    };
    let exit = tokio::select! {
        ended = command => ended.ok().and_then(Result::ok),
        _ = timeout(GRACE, passed_on) => None,
    };
    Ok(End::Signalled { code, exit })
}

fn local_failure(error: impl Display) -> Failure {
    Failure::internal(format!("cannot use the terminal: {error}"))
}

/// Converts the result of writing the standard streams.
pub(super) fn check_output<E>(written: Result<io::Result<()>, E>) -> Result<(), Failure> {
    match written.unwrap_or(Err(ErrorKind::Other.into())) {
        Ok(()) => Ok(()),
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Err(Failure::Silent(BROKEN_PIPE)),
        Err(error) => {
            let message = format!("cannot write the output, which is incomplete: {error}");
            Err(Fault::new(ErrorCode::StorageFailed, message).into())
        }
    }
}

/// Adds to the failure of a session what it means for the command.
pub(super) fn explain_cut(failure: Failure) -> Failure {
    let Some(fault) = failure.fault().cloned() else { return failure };
    let fate = match fault.code {
        _ if fault.is_before_start() => return failure,
        ErrorCode::Canceled | ErrorCode::TokenRevoked | ErrorCode::TokenExpired => {
            "the command was killed"
        }
        ErrorCode::Unreachable | ErrorCode::NodeUnreachable => "the command may have gone on",
        ErrorCode::DockerError if fault.engine_operation() == Some("wait") => {
            "the command may have gone on"
        }
        _ => return failure,
    };
    let message = format!("{}; the output is incomplete, and {fate}", fault.message);
    Fault { message, ..fault }.into()
}

async fn send_input(source: Input, session: &Sender<Frame>) -> Result<!, Failure> {
    let mut frames = read_input(source);
    while let Some(frame) = frames.recv().await {
        let frame = frame.map_err(|error| {
            Failure::usage(format!("cannot read the input, so the command was killed: {error}"))
        })?;
        if matches!(frame, Frame::Control(_)) {
            sleep(SIGNAL_DELAY).await;
        }
        // The session reports its own end.
        let _ = session.send(frame).await;
    }
    pending().await
}

async fn send_sizes(session: &Sender<Frame>) -> ! {
    if let Ok(mut changes) = signal(SignalKind::window_change()) {
        // The first covers a change while the session opened.
        while let Some(size) = Input::Standard.terminal_size() {
            let _ = session.send(Control::Resize(size).into()).await;
            changes.recv().await;
        }
    }
    pending().await
}

/// The signals that are passed on.
#[derive(Debug)]
pub(crate) struct Signals([unix::Signal; 3]);

impl Signals {
    pub(crate) fn catch() -> Result<Signals, Failure> {
        let [interrupt, terminate, quit] =
            [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::quit()]
                .map(|kind| signal(kind).map_err(local_failure));
        Ok(Signals([interrupt?, terminate?, quit?]))
    }

    /// Returns the next signal, and the exit code of a program that it ends.
    pub(crate) async fn next(&mut self) -> (Signal, u8) {
        let [interrupt, terminate, quit] = &mut self.0;
        tokio::select! {
            _ = interrupt.recv() => (Signal::Interrupt, 130),
            _ = quit.recv() => (Signal::Quit, 131),
            _ = terminate.recv() => (Signal::Terminate, 143),
        }
    }
}
