//! The IPv4 option that carries a client's address to the firewall of the replica's node (ADR
//! 0031).

#![expect(unsafe_code, reason = "no library has a call for IP_OPTIONS")]

use nix::libc::{IP_OPTIONS, IPPROTO_IP, setsockopt, socklen_t};
use std::io;

use std::os::fd::AsRawFd;
use std::sync::Once;

/// Sets or clears the client address option for the socket's outgoing packets.
pub(super) fn set_client_option(socket: &impl AsRawFd, option: &[u8]) {
    static WARNED: Once = Once::new();

    let (bytes, length) = (option.as_ptr().cast(), option.len() as socklen_t);
    // SAFETY: the kernel only copies `length` bytes from `option`, which outlives the call.
    if unsafe { setsockopt(socket.as_raw_fd(), IPPROTO_IP, IP_OPTIONS, bytes, length) } != 0 {
        let error = io::Error::last_os_error();
        WARNED.call_once(|| {
            tracing::warn!(
                %error,
                "services do not see their clients' addresses; that needs CAP_NET_RAW"
            );
        });
    }
}
