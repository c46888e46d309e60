//! `jaco dial-stdio`: joins the standard streams to this host's socket, for a client that has logged
//! in over SSH.

use crate::connect::client::{CONNECTED, socket_fault};
use crate::{Failure, Globals, Outcome, eprint_line};
use argh::{ArgsInfo, FromArgs};
use std::fs::File;
use std::io::{self, ErrorKind, Read, Write};
use std::net::Shutdown;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::sync::mpsc;
use std::time::Duration;

/// connect standard input and output to the daemon's API
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "dial-stdio")]
pub(crate) struct DialStdio {}

/// The daemon's time to respond after the end of the input. The client may be gone, and a silent
/// stream would never notice.
const RESPOND_WITHIN: Duration = Duration::from_secs(2);

pub(crate) fn run(globals: &Globals) -> Outcome {
    let path = globals.socket();
    let socket = UnixStream::connect(&path).map_err(|error| socket_fault(&path, &error))?;
    eprint_line(&format!("{CONNECTED} {}", path.display()));
    relay(&socket).map_err(|error| Failure::internal(error.to_string()))
}

fn relay(socket: &UnixStream) -> io::Result<()> {
    // `Stdout` would search the data for line ends.
    let input = File::from(io::stdin().as_fd().try_clone_to_owned()?);
    let output = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    let requests = socket.try_clone()?;
    let (_running, ended) = mpsc::sync_channel::<()>(0);
    std::thread::Builder::new().spawn(move || {
        copy(&mut &input, &mut &requests);
        // These fail only if the daemon has closed the connection already.
        let _ = requests.shutdown(Shutdown::Write);
        let _ = ended.recv_timeout(RESPOND_WITHIN);
        let _ = requests.shutdown(Shutdown::Both);
    })?;
    copy(&mut &*socket, &mut &output);
    Ok(())
}

/// Copies until either side ends. `io::copy` would use `splice`, which locks a pipe while it waits
/// for the socket, and so blocks `sshd`.
fn copy(from: &mut dyn Read, to: &mut dyn Write) {
    let mut buffer = vec![0; 256 << 10];
    loop {
        match from.read(&mut buffer) {
            Ok(size @ 1..) if to.write_all(&buffer[..size]).is_ok() => {}
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Ok(_) | Err(_) => return,
        }
    }
}
