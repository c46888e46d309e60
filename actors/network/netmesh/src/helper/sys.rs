//! The helper's unsafe calls: enabling TUN offloads and detecting the deletion of the interface.

use rustix::fd::BorrowedFd;
use rustix::ioctl::{IntegerSetter, ioctl};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// `TUNSETOFFLOAD` of linux/if_tun.h.
const TUNSETOFFLOAD: rustix::ioctl::Opcode = 0x4004_54d0;
/// The reader accepts partial checksums.
const TUN_F_CSUM: usize = 0x01;
/// The reader accepts unsegmented TCP over IPv4.
const TUN_F_TSO4: usize = 0x02;

/// Enables checksum and TCP segmentation offload.
///
/// # Errors
/// Fails if the kernel does not support them.
#[expect(unsafe_code, reason = "there is no safe call for it; see the module doc")]
pub(super) fn enable_offloads(tun: &impl AsRawFd) -> io::Result<()> {
    // SAFETY: `tun` owns the descriptor and is borrowed for the length of this function.
    let fd = unsafe { BorrowedFd::borrow_raw(tun.as_raw_fd()) };
    // SAFETY: `TUNSETOFFLOAD` takes its flags by value, and both flags are valid for it.
    let request = unsafe { IntegerSetter::<TUNSETOFFLOAD>::new_usize(TUN_F_CSUM | TUN_F_TSO4) };
    // SAFETY: the kernel changes flags of the interface and touches no memory of ours.
    unsafe { ioctl(fd, request) }.map_err(io::Error::from)
}

/// Registers a duplicate of the descriptor for error readiness.
///
/// # Errors
/// Fails if the process has no free file descriptor.
#[expect(unsafe_code, reason = "the tun crate exposes only the raw descriptor")]
pub(super) fn watch_errors(tun: &impl AsRawFd) -> io::Result<AsyncFd<OwnedFd>> {
    // SAFETY: `tun` owns the descriptor and is borrowed for the length of this function.
    let fd = unsafe { BorrowedFd::borrow_raw(tun.as_raw_fd()) };
    let own = fd.try_clone_to_owned()?;
    // SAFETY: the `OwnedFd` always yields the same descriptor and closes it after deregistration.
    Ok(unsafe { AsyncFd::register_with_interest(own, Interest::ERROR) }?)
}
