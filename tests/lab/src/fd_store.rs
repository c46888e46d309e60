//! A mock of systemd's file descriptor store (`FDSTORE` in sd_notify(3)).

use std::fs::{self, Permissions};
use std::io::IoSliceMut;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg};

/// Receives a daemon's notifications and the sockets attached to them.
#[derive(Debug)]
pub struct FdStore {
    path: PathBuf,
    socket: UnixDatagram,
}

impl FdStore {
    /// Listens on `path`, the value for `NOTIFY_SOCKET`.
    pub fn open(path: &Path) -> Result<Self> {
        let socket = UnixDatagram::bind(path).with_context(|| path.display().to_string())?;
        fs::set_permissions(path, Permissions::from_mode(0o666))?;
        socket.set_read_timeout(Some(Duration::from_secs(30)))?;
        Ok(Self { path: path.to_owned(), socket })
    }

    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the next socket stored under `name`, skipping other notifications. Fails after 30 s
    /// without a notification.
    pub fn take(&self, name: &str) -> Result<OwnedFd> {
        loop {
            let (message, socket) = self.next()?;
            let is_it = message.lines().any(|line| line.strip_prefix("FDNAME=") == Some(name));
            if let Some(socket) = socket.filter(|_| is_it) {
                return Ok(socket);
            }
        }
    }

    /// Waits for the next ping of the watchdog, skipping other notifications.
    pub fn take_ping(&self) -> Result<()> {
        while self.next()?.0 != "WATCHDOG=1" {}
        Ok(())
    }

    fn next(&self) -> Result<(String, Option<OwnedFd>)> {
        let mut bytes = [0; 4096];
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        let mut parts = [IoSliceMut::new(&mut bytes)];
        let got = recvmsg(&self.socket, &mut parts, &mut control, RecvFlags::CMSG_CLOEXEC)
            .context("no notification from the daemon")?;
        let sockets = control.drain().filter_map(|message| match message {
            RecvAncillaryMessage::ScmRights(mut sockets) => sockets.next(),
            _ => None,
        });
        let socket = sockets.last();
        Ok((String::from_utf8_lossy(&bytes[..got.bytes]).into_owned(), socket))
    }
}
