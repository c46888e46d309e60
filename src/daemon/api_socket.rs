//! The unix socket of the local API: inherited from systemd, or bound here.

use crate::config::Config;
use actix_web::dev::{Server, ServerHandle};
use jaco_kit::{Branch, task};
use std::fs::Permissions;
use std::io;
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;

/// An error opening the API socket.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("another daemon is listening on {0}")]
    InUse(String),
    #[error("{0} exists and is not a socket")]
    NotASocket(String),
    #[error("cannot listen on {path}")]
    Bind {
        path: String,
        #[source]
        source: io::Error,
    },
}

/// Returns the inherited listener, or binds a new one.
pub(crate) fn listen(
    config: &Config,
    inherited: Option<UnixListener>,
) -> Result<UnixListener, Error> {
    let path = &config.unix_socket;
    let shown = || path.display().to_string();
    let failed = |source| Error::Bind { path: shown(), source };
    let listener = match inherited {
        Some(listener) => listener,
        None => {
            remove_stale(path)?;
            if let Some(parent) = path.parent() {
                std::fs::create_dir_all(parent).map_err(failed)?;
            }
            let listener = UnixListener::bind(path).map_err(failed)?;
            restrict(path, &config.socket_group).map_err(failed)?;
            listener
        }
    };
    listener.set_nonblocking(true).map_err(failed)?;
    Ok(listener)
}

/// Removes a stale socket. Fails if the socket is live or the path is another kind of file.
fn remove_stale(path: &Path) -> Result<(), Error> {
    let shown = path.display().to_string();
    let meta = match std::fs::symlink_metadata(path) {
        Ok(meta) => meta,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(source) => return Err(Error::Bind { path: shown, source }),
    };
    if !meta.file_type().is_socket() {
        return Err(Error::NotASocket(shown));
    }
    if UnixStream::connect(path).is_ok() {
        return Err(Error::InUse(shown));
    }
    std::fs::remove_file(path).map_err(|source| Error::Bind { path: shown, source })
}

/// Sets mode 0660 and the group. A missing group or a failed chown is only a warning.
fn restrict(path: &Path, group: &str) -> io::Result<()> {
    std::fs::set_permissions(path, Permissions::from_mode(0o660))?;
    if group.is_empty() {
        return Ok(());
    }
    let groups = std::fs::read_to_string("/etc/group").unwrap_or_default();
    let Some(gid) = find_id(&groups, group) else {
        tracing::warn!(group, "the socket's group does not exist; only its owner may use it");
        return Ok(());
    };
    if let Err(error) = std::os::unix::fs::chown(path, None, Some(gid)) {
        tracing::warn!(group, %error, "cannot set the socket's group");
    }
    Ok(())
}

/// Runs an HTTP server as a child of the root supervisor.
pub(crate) fn spawn_server(name: &'static str, server: Server) -> ServerHandle {
    let handle = server.handle();
    actix::spawn(task::essential(Branch::Root, name, async move {
        if let Err(error) = server.await {
            tracing::error!(server = name, %error, "a server has stopped");
        }
    }));
    handle
}

/// Finds the id of `name` in the text of /etc/passwd or /etc/group. It is the third field in both.
pub fn find_id(text: &str, name: &str) -> Option<u32> {
    text.lines().find_map(|line| {
        let mut fields = line.split(':');
        (fields.next()? == name).then(|| fields.nth(1)?.parse().ok())?
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stale_socket_is_replaced_and_a_live_one_is_not() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("jaco.sock");
        drop(UnixListener::bind(&path).unwrap());
        remove_stale(&path).unwrap();
        let _live = UnixListener::bind(&path).unwrap();
        assert!(matches!(remove_stale(&path), Err(Error::InUse(_))));
    }

    #[test]
    fn another_kind_of_file_is_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("jaco.sock");
        std::fs::write(&path, "precious").unwrap();
        assert!(matches!(remove_stale(&path), Err(Error::NotASocket(_))));
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "precious");
    }
}
