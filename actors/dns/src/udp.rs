//! Serves DNS over UDP on one gateway, in batches (`recvmmsg` and `sendmmsg`).

use crate::shared::{Shared, Taken};
use jaco_dns_core::Transport;
use nix::errno::Errno;
use nix::sys::socket::{MsgFlags, MultiHeaders, SockaddrIn, recvmmsg, sendmmsg};
use std::io::{self, IoSlice, IoSliceMut};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};
use std::os::fd::AsRawFd;
use std::rc::Rc;
use std::time::Duration;
use tokio::io::Interest;
use tokio::net::UdpSocket;

/// Maximum length of a query. A longer one is cut off and gets FORMERR.
const PACKET_MAX: usize = 4_096;
/// Maximum queries that are received and answered before the task yields.
const BATCH: usize = 16;
/// Delay after a socket error that does not concern a single packet.
const PAUSE: Duration = Duration::from_millis(100);

/// Answers queries until the task is aborted.
pub(crate) async fn serve(shared: Rc<Shared>, socket: UdpSocket) {
    let socket = Rc::new(socket);
    let mut batch = Batch::default();
    loop {
        let taken = match socket.readable().await {
            Ok(()) => batch.receive(&socket),
            Err(error) => Err(error),
        };
        match taken {
            Ok(()) => {
                batch.answer(&shared, &socket);
                // A busy bridge must not starve the other tasks of this thread.
                tokio::task::yield_now().await;
            }
            Err(error) => {
                tracing::debug!(%error, "dns socket failed");
                tokio::time::sleep(PAUSE).await;
            }
        }
    }
}

/// Reusable buffers for one batch of queries and their answers.
struct Batch {
    packets: Vec<[u8; PACKET_MAX]>,
    /// Length and sender of each received packet.
    taken: Vec<(usize, SocketAddrV4)>,
    answers: Vec<Vec<u8>>,
    /// Destination of each answer.
    askers: Vec<Option<SockaddrIn>>,
}

impl Default for Batch {
    fn default() -> Batch {
        Batch {
            packets: vec![[0; PACKET_MAX]; BATCH],
            taken: Vec::with_capacity(BATCH),
            answers: vec![Vec::new(); BATCH],
            askers: Vec::with_capacity(BATCH),
        }
    }
}

impl Batch {
    /// Receives up to one batch without blocking.
    fn receive(&mut self, socket: &UdpSocket) -> io::Result<()> {
        self.taken.clear();
        let Batch { packets, taken, .. } = self;
        let result = socket.try_io(Interest::READABLE, || {
            let mut slices: Vec<_> = packets.iter_mut().map(|p| [IoSliceMut::new(p)]).collect();
            let mut headers = MultiHeaders::<SockaddrIn>::preallocate(BATCH, None);
            let (fd, flags) = (socket.as_raw_fd(), MsgFlags::MSG_DONTWAIT);
            let messages = recvmmsg(fd, &mut headers, slices.iter_mut(), flags, None)?;
            // A packet without a sender gets port 0 and is skipped later.
            let nobody = SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, 0);
            taken.extend(messages.map(|message| {
                (message.bytes, message.address.map_or(nobody, SocketAddrV4::from))
            }));
            Ok(())
        });
        match result {
            // An ICMP error for an earlier answer.
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => Ok(()),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(()),
            other => other,
        }
    }

    /// Answers the received queries. Forwarded queries are answered later by their own tasks.
    fn answer(&mut self, shared: &Rc<Shared>, socket: &Rc<UdpSocket>) {
        self.askers.clear();
        for (packet, (length, peer)) in self.packets.iter().zip(&self.taken) {
            let (peer, asker) = (SocketAddr::V4(*peer), SockaddrIn::from(*peer));
            let Some(source) = container(peer) else { continue };
            let out = &mut self.answers[self.askers.len()];
            match shared.take(source, &packet[..*length], Transport::Udp, out) {
                Taken::Silence => {}
                Taken::Answered => self.askers.push(Some(asker)),
                Taken::Forward(asked) => {
                    let (shared, socket) = (shared.clone(), Rc::downgrade(socket));
                    tokio::task::spawn_local(async move {
                        let answer = shared.forwarder.resolve(&shared, asked).await;
                        // The reference is weak, so that a pending query keeps no socket open.
                        if let Some(socket) = socket.upgrade() {
                            drop(socket.try_send_to(&answer, peer));
                        }
                    });
                }
            }
        }
        self.send(socket);
    }

    /// Sends the answers. If the send buffer is full, they are dropped and the clients retry.
    fn send(&self, socket: &UdpSocket) {
        let slices: Vec<_> = self.answers.iter().map(|answer| [IoSlice::new(answer)]).collect();
        let mut sent = 0;
        while sent < self.askers.len() {
            let (slices, askers) = (&slices[sent..self.askers.len()], &self.askers[sent..]);
            let mut headers = MultiHeaders::preallocate(askers.len(), None);
            let (fd, flags) = (socket.as_raw_fd(), MsgFlags::MSG_DONTWAIT);
            match sendmmsg(fd, &mut headers, slices, askers, [], flags) {
                Ok(results) => sent += results.count().max(1),
                Err(Errno::EAGAIN) => return,
                // The error concerns the first message or an earlier one; skip the first.
                Err(_) => sent += 1,
            }
        }
    }
}

/// Returns the IPv4 address of a sender, or `None` if it cannot be answered.
pub(crate) fn container(peer: SocketAddr) -> Option<Ipv4Addr> {
    match peer.ip() {
        IpAddr::V4(address) if peer.port() != 0 => Some(address),
        _ => None,
    }
}
