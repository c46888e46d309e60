//! Detects changes to our table by other processes.
//!
//! The kernel multicasts every transaction: first its parts, each with the port id of the
//! requesting socket, then the new generation with the name of the process.

use crate::constants::{ANY_TABLE, GROUP_NFTABLES, family, generation, operation, subsystem};
use crate::error::Error;
use crate::socket::Socket;
use crate::wire::{Frame, find, frames, text};
use jaco_firewall_core::{Input, TABLE};
use rustix::event::{PollFd, PollFlags, poll};
use std::io;
use std::os::fd::OwnedFd;

/// Notifications were lost because the receive buffer was full.
const ENOBUFS: i32 = 105;

/// A subscription to nftables notifications.
pub(crate) struct Monitor {
    socket: Socket,
    own_port: u32,
    /// The transaction being received has touched our table.
    is_ours: bool,
}

impl Monitor {
    /// Subscribes. Changes made through the socket `own_port` are ignored.
    pub(crate) fn open(own_port: u32) -> Result<Monitor, Error> {
        let socket = Socket::open()?;
        socket.join(GROUP_NFTABLES)?;
        Ok(Monitor { socket, own_port, is_ours: false })
    }

    /// Delivers `Input::Drifted` for each change until `stop` becomes readable.
    pub(crate) fn run(mut self, stop: &OwnedFd, deliver: &dyn Fn(Input)) {
        loop {
            let mut ready =
                [PollFd::new(&self.socket, PollFlags::IN), PollFd::new(stop, PollFlags::IN)];
            let polled = rustix::io::retry_on_intr(|| poll(&mut ready, None));
            let [_, stopped] = &ready;
            if polled.is_err() || !stopped.revents().is_empty() {
                return;
            }
            match self.socket.receive() {
                Ok(Some(received)) => self.handle_datagram(&received, deliver),
                Ok(None) => {}
                Err(error) => {
                    if !is_overflow(&error) {
                        tracing::warn!(%error, "cannot receive nftables notifications");
                        return;
                    }
                    // The lost notifications may have concerned our table.
                    deliver(Input::Drifted { by: None });
                }
            }
        }
    }

    fn handle_datagram(&mut self, received: &[u8], deliver: &dyn Fn(Input)) {
        let own = self.own_port;
        for frame in frames(received).filter(|frame| frame.port != own) {
            match frame.kind.checked_sub(subsystem::NFTABLES << 8) {
                Some(operation::NEW_GENERATION) => self.end_transaction(&frame, deliver),
                Some(operation) if operation < 1 << 8 => self.is_ours |= concerns_our_table(&frame),
                _ => {}
            }
        }
    }

    /// Handles the generation message, which ends a transaction of another process.
    fn end_transaction(&mut self, frame: &Frame<'_>, deliver: &dyn Fn(Input)) {
        if std::mem::take(&mut self.is_ours) {
            let by = find(frame.body(), generation::PROCESS_NAME).map(text);
            deliver(Input::Drifted { by });
        }
    }
}

fn concerns_our_table(frame: &Frame<'_>) -> bool {
    frame.family() == Some(family::INET)
        && find(frame.body(), ANY_TABLE).map(text).as_deref() == Some(TABLE)
}

fn is_overflow(error: &Error) -> bool {
    let Error::Socket { source, .. } = error else { return false };
    source.raw_os_error() == Some(ENOBUFS) || source.kind() == io::ErrorKind::OutOfMemory
}
