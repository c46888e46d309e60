//! A lock that allows one member per host, because two would overwrite each other's firewall.
//!
//! The lock is an abstract unix socket. Like the firewall it belongs to the network namespace, and
//! the kernel releases it when the process exits.

use rustix::net::sockopt::socket_peercred;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};

const NAME: &[u8] = jaco_proxy::HOST_LOCK.as_bytes();

/// Another member runs on this host.
#[derive(Debug, thiserror::Error)]
#[error("another JACO daemon runs on this host, process {0}: stop it first")]
pub(crate) struct HostLocked(i32);

/// Holds the lock until it is dropped.
#[derive(Debug)]
pub(crate) struct HostLock {
    _name: Option<UnixListener>,
}

impl HostLock {
    /// Acquires the lock. Any user can bind an abstract name, so only a holder that runs as root or
    /// as this daemon's user causes an error.
    pub(crate) fn acquire() -> Result<HostLock, HostLocked> {
        match bind_name(NAME) {
            Ok(name) => Ok(HostLock { _name: Some(name) }),
            Err(error) => match holder(NAME) {
                Some((process, true)) => Err(HostLocked(process)),
                other => {
                    tracing::warn!(%error, ?other, "cannot tell whether this host has another member");
                    Ok(HostLock { _name: None })
                }
            },
        }
    }
}

fn bind_name(name: &[u8]) -> io::Result<UnixListener> {
    UnixListener::bind_addr(&SocketAddr::from_abstract_name(name)?)
}

/// Returns the holder's pid, and true if it runs as root or as this process's user.
fn holder(name: &[u8]) -> Option<(i32, bool)> {
    let stream = UnixStream::connect_addr(&SocketAddr::from_abstract_name(name).ok()?).ok()?;
    let holder = socket_peercred(&stream).ok()?;
    let is_daemon = holder.uid.is_root() || holder.uid == rustix::process::geteuid();
    Some((holder.pid.as_raw_nonzero().get(), is_daemon))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_has_one_holder_until_it_ends() {
        let name = format!("jaco test {}", std::process::id());
        let first = bind_name(name.as_bytes()).unwrap();
        assert!(bind_name(name.as_bytes()).is_err());
        let own = i32::try_from(std::process::id()).unwrap();
        assert_eq!(holder(name.as_bytes()), Some((own, true)));
        drop(first);
        assert!(bind_name(name.as_bytes()).is_ok());
    }
}
