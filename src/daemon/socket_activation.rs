//! systemd socket activation (sd_listen_fds(3)): sockets from socket units, and those that the
//! previous daemon left in the file descriptor store.

use crate::sys;
use socket2::Socket;
use std::os::unix::net::UnixListener;

/// A sanity limit, far above the size of the store.
const SOCKETS_MAX: usize = 65_536;

/// The sockets that the process was started with.
#[derive(Debug, Default)]
pub(crate) struct InheritedSockets {
    /// The local API socket.
    pub(crate) api: Option<UnixListener>,
    /// All others, with their names.
    pub(crate) network: Vec<(String, Socket)>,
}

impl InheritedSockets {
    /// Takes ownership of the inherited descriptors. Must be called at most once.
    pub(crate) fn take() -> InheritedSockets {
        let number = |name| std::env::var(name).ok()?.parse::<usize>().ok();
        let is_ours = number("LISTEN_PID") == usize::try_from(std::process::id()).ok();
        if !is_ours {
            return InheritedSockets::default();
        }
        let Some(count) = number("LISTEN_FDS") else {
            return InheritedSockets::default();
        };
        let names = std::env::var("LISTEN_FDNAMES").unwrap_or_default();
        let mut names = names.split(':').map(str::to_owned);
        let mut inherited = InheritedSockets::default();
        for fd in sys::listen_fds(count.min(SOCKETS_MAX)) {
            let name = names.next().unwrap_or_default();
            let Some(socket) = fd.map(Socket::from) else { continue };
            if socket.local_addr().is_ok_and(|address| address.is_unix()) {
                inherited.api.get_or_insert(socket.into());
            } else {
                inherited.network.push((name, socket));
            }
        }
        inherited
    }
}
