//! The one question about a client's socket that no library in use can ask: `POLLRDHUP`.

#![expect(unsafe_code, reason = "the socket is owned by hyper, so only its number is at hand")]

use nix::libc::{POLLERR, POLLHUP, POLLRDHUP, poll, pollfd};
use std::os::fd::RawFd;

/// Returns true if the peer's FIN or RST has arrived, even behind bytes that are still unread.
pub(super) fn has_peer_closed(socket: RawFd) -> bool {
    let mut entry = pollfd { fd: socket, events: POLLRDHUP, revents: 0 };
    // SAFETY: the kernel writes only to `entry`, which outlives the call.
    let ready = unsafe { poll(&raw mut entry, 1, 0) };
    ready > 0 && entry.revents & (POLLRDHUP | POLLHUP | POLLERR) != 0
}
