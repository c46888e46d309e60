//! The unix socket of the local API: inherited from systemd, or bound here.

use crate::config::Config;
use actix_web::dev::{Server, ServerHandle};
use jaco_kit::{Branch, task};
use std::fs::{DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileTypeExt, PermissionsExt};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;

/// An error opening the API socket.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("another daemon is listening on {0}")]
    InUse(String),
    #[error("{0} exists and is not a socket")]
    NotASocket(String),
    #[error(
        "every user could replace the API socket, because {0} is writable for all; change its \
         mode, or set unix_socket to a path in another directory"
    )]
    Replaceable(String),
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
            if let Some(parent) = path.parent() {
                DirBuilder::new().recursive(true).mode(0o755).create(parent).map_err(failed)?;
                check_directory(parent)?;
            }
            remove_stale(path)?;
            let listener = UnixListener::bind(path).map_err(failed)?;
            restrict(path, &config.socket_group).map_err(failed)?;
            listener
        }
    };
    listener.set_nonblocking(true).map_err(failed)?;
    Ok(listener)
}

/// Fails if any user could put another socket in place of the daemon's: in a directory that all may
/// write to without the sticky bit, or behind a link that any user could have made.
fn check_directory(directory: &Path) -> Result<(), Error> {
    const WRITABLE_FOR_ALL: u32 = 0o002;
    const STICKY: u32 = 0o1000;
    let mode = |path: &Path| path.metadata().map_or(0, |meta| meta.permissions().mode());
    let links = directory.ancestors().filter(|path| path.is_symlink());
    let holder =
        links.filter_map(Path::parent).find(|directory| mode(directory) & WRITABLE_FOR_ALL != 0);
    let is_open = mode(directory) & (WRITABLE_FOR_ALL | STICKY) == WRITABLE_FOR_ALL;
    match holder.or(is_open.then_some(directory)) {
        Some(open) => Err(Error::Replaceable(open.display().to_string())),
        None => Ok(()),
    }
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
    task::spawn_local(task::essential(Branch::Root, name, async move {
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
    use std::assert_matches;

    #[test]
    fn a_stale_socket_is_replaced_and_a_live_one_is_not() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("jaco.sock");
        drop(UnixListener::bind(&path).unwrap());
        remove_stale(&path).unwrap();
        let _live = UnixListener::bind(&path).unwrap();
        assert_matches!(remove_stale(&path), Err(Error::InUse(_)));
    }

    #[test]
    fn a_directory_that_any_user_can_change_or_redirect_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let real = dir.path().join("real");
        let link = dir.path().join("link");
        std::fs::create_dir(&real).unwrap();
        std::os::unix::fs::symlink(&real, &link).unwrap();
        for (above, own, path, is_safe) in [
            (0o755, 0o770, &real, true),
            (0o755, 0o777, &real, false),
            (0o755, 0o1777, &real, true),
            (0o755, 0o755, &link, true),
            (0o755, 0o777, &link, false),
            (0o1777, 0o755, &real, true),
            (0o1777, 0o755, &link, false),
        ] {
            std::fs::set_permissions(dir.path(), Permissions::from_mode(above)).unwrap();
            std::fs::set_permissions(&real, Permissions::from_mode(own)).unwrap();
            assert_eq!(check_directory(path).is_ok(), is_safe, "{above:o} {own:o} {path:?}");
        }
    }

    #[test]
    fn another_kind_of_file_is_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("jaco.sock");
        std::fs::write(&path, "precious").unwrap();
        assert_matches!(remove_stale(&path), Err(Error::NotASocket(_)));
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "precious");
    }
}
