//! Serves DNS over UDP on one gateway, in batches (`recvmmsg` and `sendmmsg`).

use crate::handler::{Outcome, QueryHandler};
use jaco_dns_core::Transport;
use jaco_kit::task;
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
const ERROR_DELAY: Duration = Duration::from_millis(100);

/// Answers queries until the task is aborted.
pub(crate) async fn serve(handler: Rc<QueryHandler>, socket: UdpSocket) {
    let socket = Rc::new(socket);
    let mut batch = Batch::default();
    loop {
        let result = match socket.readable().await {
            Ok(()) if handler.is_stopping.get() => std::future::pending().await,
            Ok(()) => batch.receive(&socket),
            Err(error) => Err(error),
        };
        match result {
            Ok(()) => {
                batch.answer(&handler, &socket);
                // A busy bridge must not starve the other tasks of this thread.
                if batch.received.len() == BATCH {
                    tokio::task::yield_now().await;
                }
            }
            Err(error) => {
                tracing::debug!(%error, "dns socket failed");
                tokio::time::sleep(ERROR_DELAY).await;
            }
        }
    }
}

/// Reusable buffers for one batch of queries and their answers.
struct Batch {
    packets: Box<[[u8; PACKET_MAX]; BATCH]>,
    receive_headers: MultiHeaders<SockaddrIn>,
    /// Length and sender of each received packet.
    received: Vec<(usize, SocketAddrV4)>,
    answers: [Vec<u8>; BATCH],
    /// Separate from `receive_headers`, because `sendmmsg` redirects their address pointers.
    send_headers: MultiHeaders<SockaddrIn>,
    /// Destination of each answer.
    clients: Vec<Option<SockaddrIn>>,
}

impl Default for Batch {
    fn default() -> Batch {
        Batch {
            packets: Box::new([[0; PACKET_MAX]; BATCH]),
            receive_headers: MultiHeaders::preallocate(BATCH, None),
            received: Vec::with_capacity(BATCH),
            answers: Default::default(),
            send_headers: MultiHeaders::preallocate(BATCH, None),
            clients: Vec::with_capacity(BATCH),
        }
    }
}

impl Batch {
    /// Receives up to one batch without blocking.
    fn receive(&mut self, socket: &UdpSocket) -> io::Result<()> {
        self.received.clear();
        let Batch { packets, receive_headers, received, .. } = self;
        let result = socket.try_io(Interest::READABLE, || {
            let mut slices = packets.each_mut().map(|packet| [IoSliceMut::new(packet)]);
            let fd = socket.as_raw_fd();
            let flags = MsgFlags::MSG_DONTWAIT;
            let messages = recvmmsg(fd, receive_headers, slices.iter_mut(), flags, None)?;
            // A packet without a sender gets port 0 and is skipped later.
            let no_sender = SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, 0);
            received.extend(messages.map(|message| {
                (message.bytes, message.address.map_or(no_sender, SocketAddrV4::from))
            }));
            // A short batch has emptied the queue. `WouldBlock` clears the socket's readiness
            // and so saves the system call that would find nothing.
            if received.len() < BATCH { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(()) }
        });
        match result {
            // An ICMP error for an earlier answer.
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => Ok(()),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(()),
            other => other,
        }
    }

    /// Answers the received queries. Forwarded queries are answered later by their own tasks.
    fn answer(&mut self, handler: &Rc<QueryHandler>, socket: &Rc<UdpSocket>) {
        self.clients.clear();
        for (packet, (length, peer)) in self.packets.iter().zip(&self.received) {
            let client = SockaddrIn::from(*peer);
            let peer = SocketAddr::V4(*peer);
            let Some(source) = client_address(peer) else { continue };
            let out = &mut self.answers[self.clients.len()];
            // The listener is essential, so a panic must cost only the query that has caused it.
            let handled =
                task::catch(|| handler.handle(source, &packet[..*length], Transport::Udp, out));
            match handled.unwrap_or(Outcome::Ignore) {
                Outcome::Ignore => {}
                Outcome::Answered => self.clients.push(Some(client)),
                Outcome::Forward(forward) => {
                    let handler = handler.clone();
                    let socket = Rc::downgrade(socket);
                    let in_flight = handler.in_flight.subscribe();
                    tokio::task::spawn_local(task::isolated("dns-forward", async move {
                        let answer = handler.forwarder.resolve(&handler, forward).await;
                        // The reference is weak, so that a pending query keeps no socket open.
                        if let Some(socket) = socket.upgrade() {
                            drop(socket.try_send_to(&answer, peer));
                        }
                        drop(in_flight);
                    }));
                }
            }
        }
        self.send(socket);
    }

    /// Sends the answers. If the send buffer is full, they are dropped and the clients retry.
    fn send(&mut self, socket: &UdpSocket) {
        let slices = self.answers.each_ref().map(|answer| [IoSlice::new(answer)]);
        let mut sent = 0;
        while sent < self.clients.len() {
            let slices = &slices[sent..self.clients.len()];
            let clients = &self.clients[sent..];
            let fd = socket.as_raw_fd();
            let flags = MsgFlags::MSG_DONTWAIT;
            match sendmmsg(fd, &mut self.send_headers, slices, clients, [], flags) {
                Ok(results) => sent += results.count().max(1),
                Err(Errno::EAGAIN) => return,
                // The error concerns the first message or an earlier one; skip the first.
                Err(_) => sent += 1,
            }
        }
    }
}

/// Returns the IPv4 address of a sender, or `None` if it cannot be answered.
pub(crate) fn client_address(peer: SocketAddr) -> Option<Ipv4Addr> {
    match peer.ip() {
        IpAddr::V4(address) if peer.port() != 0 => Some(address),
        _ => None,
    }
}
