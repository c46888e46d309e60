//! Socket options that no library offers: the IPv4 option that carries a client's address to the
//! firewall of the replica's node (ADR 0031), and `TCP_INQ`.

#![expect(unsafe_code, reason = "no library has a call for IP_OPTIONS or TCP_INQ")]

use nix::libc::{
    IP_OPTIONS, IPPROTO_IP, IPPROTO_TCP, TCP_CM_INQ, TCP_INQ, c_int, cmsghdr, iovec, msghdr,
    recvmsg, setsockopt, socklen_t,
};
use std::io;
use std::os::fd::AsRawFd;
use std::sync::Once;

/// Sets or clears the client address option for the socket's outgoing packets.
pub(super) fn set_client_option(socket: &impl AsRawFd, option: &[u8]) {
    static WARNED: Once = Once::new();

    if let Err(error) = set_option(socket, IPPROTO_IP, IP_OPTIONS, option) {
        WARNED.call_once(|| {
            tracing::warn!(
                %error,
                "services do not see their clients' addresses; that needs CAP_NET_RAW"
            );
        });
    }
}

/// Makes [`receive`] report whether it has emptied the socket.
pub(super) fn report_unread(socket: &impl AsRawFd) {
    // Before Linux 4.18 this fails, and no read is reported as the last.
    let _ = set_option(socket, IPPROTO_TCP, TCP_INQ, &c_int::to_ne_bytes(1));
}

fn set_option(socket: &impl AsRawFd, level: c_int, name: c_int, value: &[u8]) -> io::Result<()> {
    let bytes = value.as_ptr().cast();
    let length = value.len() as socklen_t;
    // SAFETY: the kernel only copies `length` bytes from `value`, which outlives the call.
    match unsafe { setsockopt(socket.as_raw_fd(), level, name, bytes, length) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// The control message of `TCP_INQ`. A pending FIN counts as an unread byte.
#[repr(C)]
struct Unread {
    header: cmsghdr,
    bytes: c_int,
}

/// Reads from a TCP socket. Returns the count, and true if nothing is left to read.
pub(super) fn receive(socket: &impl AsRawFd, buffer: &mut [u8]) -> io::Result<(usize, bool)> {
    // SAFETY: both hold only numbers and pointers, for which zero is valid.
    let (mut message, mut unread): (msghdr, Unread) = unsafe { std::mem::zeroed() };
    let mut part = iovec { iov_base: buffer.as_mut_ptr().cast(), iov_len: buffer.len() };
    message.msg_iov = &raw mut part;
    message.msg_iovlen = 1;
    message.msg_control = (&raw mut unread).cast();
    message.msg_controllen = size_of::<Unread>() as _;
    // SAFETY: `message` points to `buffer` and `unread` with their sizes, and both outlive the call.
    let count = unsafe { recvmsg(socket.as_raw_fd(), &raw mut message, 0) };
    let count = usize::try_from(count).map_err(|_| io::Error::last_os_error())?;
    let Unread { header, bytes } = unread;
    Ok((count, (header.cmsg_level, header.cmsg_type, bytes) == (IPPROTO_TCP, TCP_CM_INQ, 0)))
}
