//! A mock of systemd's file descriptor store (`FDSTORE` in sd_notify(3)).

use std::fs::{self, Permissions};
use std::io::IoSliceMut;
use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use rustix::io::{FdFlags, fcntl_dupfd_cloexec, fcntl_setfd};
use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg};

use crate::until_true;

/// The first descriptor that systemd passes.
const FIRST_FD: usize = 3;

/// Receives a daemon's notifications, and holds its sockets for the next daemon.
#[derive(Debug, Clone)]
pub struct FdStore {
    path: PathBuf,
    received: Arc<Mutex<Received>>,
}

#[derive(Debug)]
struct Received {
    from: UnixDatagram,
    sockets: Vec<(String, OwnedFd)>,
    pings: u64,
}

impl FdStore {
    /// Listens on `path` until the last clone is dropped.
    pub fn open(path: &Path) -> Result<Self> {
        let from = UnixDatagram::bind(path).with_context(|| path.display().to_string())?;
        fs::set_permissions(path, Permissions::from_mode(0o666))?;
        let received = Arc::new(Mutex::new(Received { from, sockets: Vec::new(), pings: 0 }));
        let weak = Arc::downgrade(&received);
        thread::spawn(move || {
            while weak.upgrade().map(|received| drop(update(&received))).is_some() {
                thread::park_timeout(Duration::from_millis(10));
            }
        });
        Ok(Self { path: path.to_owned(), received })
    }

    /// Returns the sorted names of the stored sockets.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        let received = update(&self.received);
        let mut names: Vec<_> = received.sockets.iter().map(|(name, _)| name.clone()).collect();
        names.sort();
        names
    }

    /// Stores a socket as if a daemon had sent it.
    pub fn add(&self, name: &str, socket: OwnedFd) {
        update(&self.received).add(name, socket);
    }

    /// Waits up to 30 s for the next ping of the watchdog.
    pub fn take_ping(&self) -> Result<()> {
        let pings = || update(&self.received).pings;
        let before = pings();
        until_true("a ping", Duration::from_secs(30), || Ok(pings() > before))
    }

    /// Wraps `service` in a shell that passes the stored sockets and sets `LISTEN_PID`. Every child
    /// process inherits the returned descriptors, so drop them right after the start.
    pub(crate) fn activate(&self, service: &Command) -> Result<(Command, Vec<OwnedFd>)> {
        let received = update(&self.received);
        let (count, mut moves, mut copies) = (received.sockets.len(), String::new(), Vec::new());
        for (number, (_, socket)) in (FIRST_FD..).zip(&received.sockets) {
            // Each copy is above all target numbers, so that no move overwrites one.
            let copy = fcntl_dupfd_cloexec(socket, (FIRST_FD + count).try_into()?)?;
            fcntl_setfd(&copy, FdFlags::empty())?;
            moves += &format!("exec {number}<&{}-; ", copy.as_raw_fd());
            copies.push(copy);
        }
        let names: Vec<_> = received.sockets.iter().map(|(name, _)| name.as_str()).collect();
        let mut shell = Command::new("bash");
        shell.args(["-c", &format!("{moves}LISTEN_PID=$$ exec \"$@\""), "bash"]);
        let mut command = crate::wrapped(shell, service);
        command.env("LISTEN_FDS", count.to_string()).env("LISTEN_FDNAMES", names.join(":"));
        command.env("NOTIFY_SOCKET", &self.path);
        Ok((command, copies))
    }
}

/// Applies all notifications that have been sent so far.
fn update(received: &Mutex<Received>) -> MutexGuard<'_, Received> {
    let mut received = received.lock().unwrap_or_else(PoisonError::into_inner);
    while let Some((message, socket)) = received.next() {
        let has = |line| message.lines().any(|sent| sent == line);
        let name = message.lines().find_map(|line| line.strip_prefix("FDNAME="));
        received.pings += u64::from(has("WATCHDOG=1"));
        match (name, socket) {
            (Some(name), Some(socket)) if has("FDSTORE=1") => received.add(name, socket),
            (Some(name), _) if has("FDSTOREREMOVE=1") => {
                received.sockets.retain(|(other, _)| other != name);
            }
            _ => {}
        }
    }
    received
}

impl Received {
    fn next(&self) -> Option<(String, Option<OwnedFd>)> {
        let mut bytes = [0; 4096];
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        let mut parts = [IoSliceMut::new(&mut bytes)];
        let flags = RecvFlags::CMSG_CLOEXEC | RecvFlags::DONTWAIT;
        let got = recvmsg(&self.from, &mut parts, &mut control, flags).ok()?;
        let sockets = control.drain().filter_map(|message| match message {
            RecvAncillaryMessage::ScmRights(mut sockets) => sockets.next(),
            _ => None,
        });
        let socket = sockets.last();
        Some((String::from_utf8_lossy(&bytes[..got.bytes]).into_owned(), socket))
    }

    /// Like systemd, ignores a socket that is already stored.
    fn add(&mut self, name: &str, socket: OwnedFd) {
        let inode = |socket| rustix::fs::fstat(socket).map(|status| status.st_ino);
        if !self.sockets.iter().any(|(_, other)| inode(other) == inode(&socket)) {
            self.sockets.push((name.to_owned(), socket));
        }
    }
}
