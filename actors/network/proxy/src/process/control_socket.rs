//! The unix socket on which a proxy takes calls from its own user and from root.

use crate::client::Proxies;
use crate::frame::{self, Frame};
use crate::own_messages::Request;
use jaco_kit::{task, with_short_path};
use jaco_proxy_core::Pid;
use socket2::Socket;
use std::fs::{self, DirBuilder, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;
use tokio::net::UnixListener;

/// The longest pause of a caller. Other calls wait meanwhile, and must still be answered in time.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// The delay after a failed accept, whose cause may last.
const ERROR_DELAY: Duration = Duration::from_millis(100);

/// The listening socket. Dropping it removes its file.
pub(super) struct ControlSocket {
    listener: UnixListener,
    path: PathBuf,
}

impl ControlSocket {
    pub(super) fn bind(proxies: &Proxies) -> io::Result<ControlSocket> {
        match DirBuilder::new().mode(0o700).create(&proxies.0) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
            _ => {}
        }
        let pid = std::process::id();
        let path = proxies.socket_path(Pid(pid));
        // A daemon removes a socket that refuses it, so this one gets its name once it listens.
        let unlisted_name = format!("{pid}.new");
        let unlisted = proxies.0.join(&unlisted_name);
        let _ = fs::remove_file(&unlisted);
        let listener =
            with_short_path(&proxies.0, &unlisted_name, |path| UnixListener::bind(path))?;
        fs::set_permissions(&unlisted, Permissions::from_mode(0o600))?;
        fs::rename(&unlisted, &path)?;
        Ok(ControlSocket { listener, path })
    }

    /// Returns true if the file is gone, so that neither a daemon nor a stop finds this proxy.
    pub(super) fn is_removed(&self) -> bool {
        matches!(self.path.try_exists(), Ok(false))
    }

    pub(super) async fn accept(&self) -> io::Result<tokio::net::UnixStream> {
        let accepted = self.listener.accept().await;
        if accepted.is_err() {
            tokio::time::sleep(ERROR_DELAY).await;
        }
        accepted.map(|(stream, _)| stream)
    }
}

impl Drop for ControlSocket {
    fn drop(&mut self) {
        // The next daemon removes a file that stays.
        let _ = fs::remove_file(&self.path);
    }
}

/// A connection whose request has been read.
pub(super) struct Call(UnixStream);

impl Call {
    pub(super) async fn receive(
        stream: tokio::net::UnixStream,
    ) -> io::Result<(Call, Request, Vec<Socket>)> {
        let caller = stream.peer_cred()?.uid();
        if caller != 0 && caller != rustix::process::geteuid().as_raw() {
            return Err(ErrorKind::PermissionDenied.into());
        }
        let stream = stream.into_std()?;
        stream.set_nonblocking(false)?;
        stream.set_read_timeout(Some(PAUSE_MAX))?;
        stream.set_write_timeout(Some(PAUSE_MAX))?;
        task::blocking(move || {
            let (request, sockets) = frame::receive(&stream)?;
            Ok((Call(stream), request, sockets))
        })
        .await
    }

    pub(super) async fn reply(self, frame: Frame) -> io::Result<()> {
        task::blocking(move || frame.send(&self.0)).await
    }

    /// Leaves the connection for the kernel to close, which tells the caller of this process's exit.
    pub(super) async fn reply_and_stay_connected(self, frame: Frame) -> io::Result<()> {
        task::blocking(move || frame.send(&std::mem::ManuallyDrop::new(self.0))).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_directory_may_be_longer_than_the_address_of_a_socket() {
        let root = tempfile::tempdir().unwrap();
        let run_dir = root.path().join("d".repeat(120));
        fs::create_dir(&run_dir).unwrap();
        let proxies = Proxies::below(&run_dir);
        let _socket = ControlSocket::bind(&proxies).unwrap();
        proxies.connect(Pid(std::process::id()), PAUSE_MAX).unwrap();
    }
}
