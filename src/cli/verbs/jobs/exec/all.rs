//! `jaco exec --all`: one command in every replica, with the replica's name before each line.

use super::attached::{check_output, explain_cut};
use super::{replicas_of, with_exit_code};
use crate::connect::client::Client;
use crate::connect::ssh::printable;
use crate::connect::stdio::{Block, write_output};
use crate::{Failure, Format};
use futures_util::{StreamExt, stream};
use jaco_endpoints::frame::{Control, Frame, STDERR, STDIN, STDOUT};
use jaco_endpoints::{Exec, SessionQuery};
use tokio::sync::mpsc::{Sender, channel};

/// The most commands that run at a time.
const CONCURRENT: usize = 64;
/// A longer line is broken.
const LINE_MAX: usize = 1 << 20;

/// Returns the highest exit code. A replica that does not run counts as a failure.
pub(super) fn run(client: &Client, mut call: Exec) -> Result<u8, Failure> {
    if call.body.command.is_empty() || call.query.index.is_some() {
        return Err(Failure::usage("--all needs a command, and takes no --index"));
    }
    call.body.terminal = None;
    let replicas = replicas_of(client, &call.query.target)?;
    let (output, written) = write_output();
    let commands = async move {
        let in_replica = |target| {
            let query = SessionQuery { target, ..SessionQuery::default() };
            run_one(client, Exec { query, body: call.body.clone() }, &output)
        };
        let codes = stream::iter(replicas).map(in_replica).buffer_unordered(CONCURRENT);
        Ok(codes.fold(0, async |highest, code| code.max(highest)).await)
    };
    client.block_on(async {
        Ok(tokio::try_join!(commands, async { check_output(written.await) })?.0)
    })
}

async fn run_one(client: &Client, call: Exec, output: &Sender<Block>) -> u8 {
    let replica = call.query.target.clone();
    let ran = async {
        let session = client.duplex(call).await?;
        let prefix = format!("[{replica}@{}] ", session.opened.host);
        let mut lines = [STDOUT, STDERR].map(|channel| (channel, Lines::new(&prefix)));
        let (input, frames) = channel(1);
        let _ = input.try_send(Control::End { channel: STDIN }.into());
        let receive = async |frame| {
            let (channel, bytes) = match frame {
                Frame::Data(channel, bytes) => (channel, bytes),
                Frame::Control(Control::Notice { message }) => {
                    (STDERR, format!("{}\n", printable(&message)).into_bytes())
                }
                Frame::Control(_) => return Ok(()),
            };
            let (_, lines) = &mut lines[usize::from(channel == STDERR)];
            // The writer reports its error.
            let _ = output.send((channel, lines.push(&bytes))).await;
            Ok(())
        };
        let ended = session.run(frames, receive).await;
        for (channel, lines) in lines {
            let _ = output.send((channel, lines.finish())).await;
        }
        ended.map_err(explain_cut)
    };
    ran.await.unwrap_or_else(|failure: Failure| {
        let named = failure
            .fault()
            .cloned()
            .map_or(failure, |fault| fault.with("replica", &replica).into());
        with_exit_code(named).print(Format::Table)
    })
}

/// Puts a prefix before whole lines, so that those of several replicas do not mix.
struct Lines {
    prefix: String,
    open: Vec<u8>,
}

impl Lines {
    fn new(prefix: &str) -> Lines {
        Lines { prefix: prefix.to_owned(), open: Vec::new() }
    }

    /// Returns the lines that `bytes` complete.
    fn push(&mut self, bytes: &[u8]) -> Vec<u8> {
        let mut whole = Vec::new();
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.open.extend_from_slice(piece);
            if !piece.ends_with(b"\n") && self.open.len() >= LINE_MAX {
                self.open.push(b'\n');
            }
            if self.open.ends_with(b"\n") {
                whole.extend_from_slice(self.prefix.as_bytes());
                whole.append(&mut self.open);
            }
        }
        whole
    }

    /// Returns a last line that has no end.
    fn finish(mut self) -> Vec<u8> {
        if self.open.is_empty() { Vec::new() } else { self.push(b"\n") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_lines_leave_and_the_last_one_is_not_lost() {
        let mut lines = Lines::new("[a] ");
        assert_eq!(lines.push(b"one\n\ntw"), b"[a] one\n[a] \n");
        assert_eq!(lines.push(b"o\n\xff"), b"[a] two\n");
        assert_eq!(lines.finish(), b"[a] \xff\n");
        assert_eq!(Lines::new("[a] ").finish(), b"");
    }
}
