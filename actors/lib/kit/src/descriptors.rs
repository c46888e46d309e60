//! Keeps a reserve of file descriptors that no client can take (ADR 0064).
//!
//! The kernel gives each new descriptor the lowest free number. A socket that is opened for a client
//! is closed at once if its number is at or above the ceiling of its [`Purpose`]. The numbers above
//! a ceiling therefore stay free for more important work, and nothing has to be counted.

use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::io;
use std::os::fd::{AsFd, AsRawFd};
use std::sync::atomic::{AtomicU64, Ordering};

/// The most that [`raise_limit`] asks for, which is the kernel's default maximum.
const LIMIT_MAX: u64 = 1 << 20;
/// A reserve is a number of shares. A share is this part of the limit, and at most [`SHARE_MAX`].
const SHARES: u64 = 32;
const SHARE_MAX: u64 = 256;

static REFUSALS: AtomicU64 = AtomicU64::new(0);

/// The use of a client's socket, least important first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Routes and published ports, towards clients and towards replicas.
    Ingress,
    /// Containers' DNS connections, and the queries that are forwarded for them.
    Dns,
    /// The TLS port, the dashboard and the metrics.
    RemoteApi,
    /// Connections to the peer port.
    Peers,
    /// Connections to the unix socket.
    LocalApi,
}

impl Purpose {
    /// Returns the lowest number that its sockets may not have, under the present limit.
    pub fn ceiling(self) -> u64 {
        self.ceiling_under(getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX))
    }

    fn ceiling_under(self, limit: u64) -> u64 {
        let reserved_shares = match self {
            Purpose::Ingress => 14,
            Purpose::Dns => 11,
            Purpose::RemoteApi => 8,
            Purpose::Peers => 6,
            Purpose::LocalApi => 4,
        };
        limit - reserved_shares * (limit / SHARES).min(SHARE_MAX)
    }

    /// Returns a new socket, or closes it if it takes from the reserve.
    ///
    /// # Errors
    /// Fails with the kernel's error for too many open files.
    pub fn admit<S: AsFd>(self, socket: S) -> io::Result<S> {
        let ceiling = self.ceiling();
        if u64::from(socket.as_fd().as_raw_fd().unsigned_abs()) < ceiling {
            return Ok(socket);
        }
        // A flood must not fill the log too.
        let refusals = REFUSALS.fetch_add(1, Ordering::Relaxed) + 1;
        if refusals.is_power_of_two() {
            tracing::warn!(
                purpose = ?self,
                ceiling,
                refusals,
                "clients are refused because open files are short; raise the daemon's LimitNOFILE"
            );
        }
        Err(Errno::MFILE.into())
    }
}

/// Raises the soft limit of open files to the hard one.
///
/// # Errors
/// Fails if the kernel refuses.
pub fn raise_limit() -> io::Result<()> {
    let limit = getrlimit(Resource::Nofile);
    let wanted = limit.maximum.unwrap_or(LIMIT_MAX).min(LIMIT_MAX);
    if limit.current.is_some_and(|current| current < wanted) {
        setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), ..limit })?;
    }
    Ok(())
}

/// Returns true if the error says that this process or its host has no descriptor left.
pub fn is_shortage(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_purpose_has_room_above_the_less_important_ones() {
        use Purpose::{Dns, Ingress, LocalApi, Peers, RemoteApi};
        let ceilings = |limit| {
            [Ingress, Dns, RemoteApi, Peers, LocalApi].map(|purpose| purpose.ceiling_under(limit))
        };
        assert_eq!(ceilings(1_024), [576, 672, 768, 832, 896]);
        assert_eq!(
            ceilings(1 << 20).map(|ceiling| (1 << 20) - ceiling),
            [3_584, 2_816, 2_048, 1_536, 1_024]
        );
    }
}
