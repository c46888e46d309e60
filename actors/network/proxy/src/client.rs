//! Finds a node's proxies, and calls them. Each call has its own connection, and blocks.

use crate::error::Error;
use crate::frame::{self, Frame};
use crate::own_messages::Request;
use jaco_kit::with_short_path;
use jaco_proxy_core::{Hello, Pid, Status, Stop};
use rustix::net::sockopt::socket_peercred;
use rustix::process::{Signal, kill_process};
use serde::de::DeserializeOwned;
use socket2::Socket;
use std::fs;
use std::io::{self, ErrorKind, Read};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// A proxy that does not answer for this long is killed.
const ANSWER_MAX: Duration = Duration::from_secs(10);

/// The longest delay of a daemon's start by one call.
const START_DELAY_MAX: Duration = Duration::from_secs(2);

/// The time that a stop may take beyond its own limits.
const STOP_MARGIN: Duration = Duration::from_secs(3);

/// The directory in which each proxy of a node has its control socket, `PID.sock`.
#[derive(Clone, Debug)]
pub struct Proxies(pub(crate) PathBuf);

impl Proxies {
    /// Returns the proxies of the daemon whose API socket is in `run_dir`.
    pub fn below(run_dir: &Path) -> Proxies {
        Proxies(run_dir.join("proxy"))
    }

    /// Returns copies of the sockets of DNS from the proxies that answer soon. Another proxy closes
    /// its own when it is adopted or retired, and they are then bound anew.
    pub fn dns_sockets(&self) -> Vec<Socket> {
        let pids = self.list().unwrap_or_default();
        pids.into_iter().filter_map(|pid| self.dns_sockets_of(pid)).flatten().collect()
    }

    fn dns_sockets_of(&self, pid: Pid) -> Option<Vec<Socket>> {
        if !self.ask::<Hello>(pid, &Request::Hello, START_DELAY_MAX)?.answers_dns {
            return None;
        }
        let connection = self.connect(pid, START_DELAY_MAX).ok()?;
        Some(connection.send_and_receive::<()>(&Request::DnsSockets, Vec::new()).ok()?.1)
    }

    /// Stops every proxy, and returns when they have exited. One that takes too long is killed.
    ///
    /// # Errors
    /// Fails if one that still runs cannot be reached.
    pub fn stop_all(&self, stop: Stop) -> Result<(), Error> {
        let stopping: Vec<_> = self.list()?.into_iter().map(|pid| self.stop(pid, stop)).collect();
        // A proxy first drains and then closes, and each may take the timeout.
        let limit = Duration::from_millis(stop.lame_duck_ms + 2 * stop.timeout_ms) + STOP_MARGIN;
        let mut outcome = Ok(());
        for connection in stopping {
            let exited = connection.and_then(|connection| connection.await_exit(limit));
            outcome = outcome.and(unless_ended(exited).map(drop));
        }
        outcome
    }

    /// Asks a proxy to stop, and does not wait for its exit.
    pub(crate) fn stop(&self, pid: Pid, stop: Stop) -> Result<Connection, Error> {
        let connection = self.connect(pid, ANSWER_MAX)?;
        connection.exchange::<()>(&Request::Stop(stop), Vec::new())?;
        Ok(connection)
    }

    /// Returns the proxies that run, apart from `except`.
    pub(crate) fn survey(&self, except: Option<Pid>) -> Result<Vec<(Pid, Hello, Status)>, Error> {
        let describe = |pid| {
            let (hello, _) = self.call(pid, &Request::Hello, Vec::new())?;
            let (status, _) = self.call(pid, &Request::Status, Vec::new())?;
            Ok((pid, hello, status))
        };
        let others = self.list()?.into_iter().filter(|pid| Some(*pid) != except);
        others.filter_map(|pid| unless_ended(describe(pid)).transpose()).collect()
    }

    pub(crate) fn call<R: DeserializeOwned>(
        &self,
        pid: Pid,
        request: &Request,
        sockets: Vec<Arc<Socket>>,
    ) -> Result<(R, Vec<Socket>), Error> {
        self.connect(pid, ANSWER_MAX)?.exchange(request, sockets)
    }

    /// Like [`Proxies::call`], but gives up after `timeout` and kills nothing.
    pub(crate) fn ask<R: DeserializeOwned>(
        &self,
        pid: Pid,
        request: &Request,
        timeout: Duration,
    ) -> Option<R> {
        let connection = self.connect(pid, timeout).ok()?;
        connection.send_and_receive(request, Vec::new()).ok()?.0.ok()
    }

    pub(crate) fn socket_path(&self, pid: Pid) -> PathBuf {
        self.0.join(socket_name(pid))
    }

    fn list(&self) -> Result<Vec<Pid>, Error> {
        let entries = match fs::read_dir(&self.0) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.map_err(Error::io("list the proxies"))?,
        };
        let pid =
            |entry: fs::DirEntry| entry.file_name().to_str()?.strip_suffix(".sock")?.parse().ok();
        Ok(entries.flatten().filter_map(pid).map(Pid).collect())
    }

    pub(crate) fn connect(&self, pid: Pid, timeout: Duration) -> Result<Connection, Error> {
        match with_short_path(&self.0, &socket_name(pid), |path| Connection::open(path, timeout)) {
            // Process ids are reused, so only the process that listens may be killed.
            Ok(connection) if connection.peer.as_raw_pid().cast_unsigned() == pid.0 => {
                Ok(connection)
            }
            Ok(_) => Err(Error::Gone),
            Err(error) if error.kind() == ErrorKind::NotFound => Err(Error::Gone),
            Err(error) if error.kind() == ErrorKind::ConnectionRefused => {
                // A proxy that is killed leaves its socket behind.
                let _ = fs::remove_file(self.socket_path(pid));
                Err(Error::Gone)
            }
            Err(error) => Err(Error::io("reach the proxy")(error)),
        }
    }
}

fn socket_name(pid: Pid) -> String {
    format!("{}.sock", pid.0)
}

/// Turns the end of a proxy into `None`.
pub(crate) fn unless_ended<T>(outcome: Result<T, Error>) -> Result<Option<T>, Error> {
    match outcome {
        Err(Error::Gone | Error::Hung) => Ok(None),
        outcome => outcome.map(Some),
    }
}

/// A connection to a proxy.
#[derive(Debug)]
pub(crate) struct Connection {
    stream: UnixStream,
    peer: rustix::process::Pid,
}

impl Connection {
    fn open(path: &Path, timeout: Duration) -> io::Result<Connection> {
        let stream = UnixStream::connect(path)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;
        let peer = socket_peercred(&stream)?.pid;
        Ok(Connection { stream, peer })
    }

    fn exchange<R: DeserializeOwned>(
        &self,
        request: &Request,
        sockets: Vec<Arc<Socket>>,
    ) -> Result<(R, Vec<Socket>), Error> {
        let received = self.send_and_receive(request, sockets);
        let (reply, sockets) = received.map_err(|error| self.fail(error))?;
        Ok((reply.map_err(Error::Refused)?, sockets))
    }

    fn send_and_receive<R: DeserializeOwned>(
        &self,
        request: &Request,
        sockets: Vec<Arc<Socket>>,
    ) -> io::Result<(Result<R, String>, Vec<Socket>)> {
        Frame::new(request, sockets)?.send(&self.stream)?;
        frame::receive(&self.stream)
    }

    fn await_exit(&self, limit: Duration) -> Result<(), Error> {
        let mut stream = &self.stream;
        let closed =
            stream.set_read_timeout(Some(limit)).and_then(|()| stream.read_to_end(&mut Vec::new()));
        closed.map(drop).map_err(|error| self.fail(error))
    }

    /// Interprets the error of an exchange, and kills a proxy that has not answered in time.
    fn fail(&self, error: io::Error) -> Error {
        match error.kind() {
            ErrorKind::WouldBlock | ErrorKind::TimedOut => {
                tracing::warn!(
                    pid = self.peer.as_raw_pid(),
                    "killing a proxy that does not answer"
                );
                // It may have ended by itself.
                let _ = kill_process(self.peer, Signal::KILL);
                Error::Hung
            }
            ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe => {
                Error::Gone
            }
            _ => Error::io("call the proxy")(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::net::UnixListener;

    #[test]
    fn only_the_process_in_the_name_of_a_socket_counts_as_a_proxy() {
        let run_dir = tempfile::tempdir().unwrap();
        let proxies = Proxies::below(run_dir.path());
        assert_eq!(proxies.survey(None).unwrap(), []);
        fs::create_dir(&proxies.0).unwrap();
        drop(UnixListener::bind(proxies.socket_path(Pid(1))).unwrap());
        let _stranger = UnixListener::bind(proxies.socket_path(Pid(2))).unwrap();
        assert_eq!(proxies.survey(None).unwrap(), []);
        assert_eq!(proxies.list().unwrap(), [Pid(2)], "the socket of a dead one is removed");
    }
}
