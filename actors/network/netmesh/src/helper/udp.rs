//! The tunnel's UDP socket, with segmentation offload (GSO) and batched receives.
//!
//! Packets with the same length and destination are sent as one message, which the kernel segments
//! as late as the interface allows (`UDP_SEGMENT` in udp(7)). Coalesced incoming messages
//! (`UDP_GRO`) are split here.

use gotatun::packet::{Packet, PacketBufPool};
use gotatun::udp::socket::{UdpSocket, UdpSocketFactory};
use gotatun::udp::{UdpRecv, UdpSend, UdpTransportFactory, UdpTransportFactoryParams};
use nix::errno::Errno;
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, MultiHeaders, SockaddrStorage, recvmmsg, sendmsg,
};
use std::future::poll_fn;
use std::io::{self, IoSlice, IoSliceMut};
use std::net::SocketAddr;
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::io::Interest;

/// Maximum packets per message: `UDP_MAX_SEGMENTS` of the oldest kernels with UDP GSO.
const PACKETS_MAX: usize = 64;
/// Maximum bytes per message, leaving room for headers.
const BYTES_MAX: usize = 65_000;
/// Messages per `recvmmsg` call. Kept small, because the cost of a call grows with its capacity.
const MESSAGES_MAX: usize = 8;
const MESSAGE_MAX: usize = 65_536;
/// Size of the socket's send and receive buffers.
const BUFFER: usize = 4 << 20;

/// Opens sockets.
pub(super) struct SocketFactory(UdpSocketFactory);

impl SocketFactory {
    pub(super) fn new() -> SocketFactory {
        SocketFactory(UdpSocketFactory {
            recv_buffer_size: Some(BUFFER),
            send_buffer_size: Some(BUFFER),
        })
    }
}

impl UdpTransportFactory for SocketFactory {
    type Send = Sender;
    type Recv = Receiver;

    async fn bind(&mut self, params: &UdpTransportFactoryParams) -> io::Result<(Sender, Receiver)> {
        let (sender, receiver) = self.0.bind(params).await?;
        let sender = Sender { socket: sender, use_gso: Arc::new(AtomicBool::new(true)) };
        Ok((sender, Receiver(receiver)))
    }
}

/// The receiving side of a socket.
pub(super) struct Receiver(UdpSocket);

/// One buffer per message of a `recvmmsg` call.
pub(super) struct RecvBuffers([Vec<u8>; MESSAGES_MAX]);

impl Default for RecvBuffers {
    fn default() -> RecvBuffers {
        RecvBuffers(std::array::from_fn(|_| vec![0; MESSAGE_MAX]))
    }
}

impl UdpRecv for Receiver {
    type RecvManyBuf = RecvBuffers;

    async fn recv_from(&mut self, pool: &mut PacketBufPool) -> io::Result<(Packet, SocketAddr)> {
        self.0.recv_from(pool).await
    }

    async fn recv_many_from(
        &mut self,
        RecvBuffers(buffers): &mut RecvBuffers,
        pool: &mut PacketBufPool,
        packets: &mut Vec<(Packet, SocketAddr)>,
    ) -> io::Result<()> {
        let socket = self.0.socket();
        let mut take = |packets: &mut Vec<_>| {
            let mut slices = buffers.each_mut().map(|one| [IoSliceMut::new(one)]);
            let cmsg = Some(nix::cmsg_space!(i32));
            let mut headers = MultiHeaders::<SockaddrStorage>::preallocate(MESSAGES_MAX, cmsg);
            let fd = socket.as_raw_fd();
            let flags = MsgFlags::MSG_DONTWAIT;
            let mut count = 0;
            for message in recvmmsg(fd, &mut headers, slices.iter_mut(), flags, None)? {
                count += 1;
                let Some(from) = message.address.as_ref().and_then(source) else { continue };
                // The control message gives the segment size of a coalesced message.
                let size = message.cmsgs().into_iter().flatten().find_map(|cmsg| match cmsg {
                    ControlMessageOwned::UdpGroSegments(size) => usize::try_from(size).ok(),
                    _ => None,
                });
                let bytes = message.iovs().next().unwrap_or_default();
                for part in bytes.chunks(size.unwrap_or(MESSAGE_MAX).max(1)) {
                    let mut packet = pool.get();
                    packet.buf_mut().clear();
                    packet.buf_mut().extend_from_slice(part);
                    packets.push((packet, from));
                }
            }
            // A short batch has emptied the queue. `WouldBlock` clears the socket's readiness
            // and so saves the system call that would find nothing.
            if count < MESSAGES_MAX { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(()) }
        };
        let before = packets.len();
        while packets.len() == before {
            poll_fn(|cx| socket.poll_recv_ready(cx)).await?;
            match socket.try_io(Interest::READABLE, || take(packets)) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                other => other?,
            }
        }
        Ok(())
    }
}

/// Returns the sender's address. IPv4-mapped addresses of a dual-stack socket become IPv4.
fn source(address: &SockaddrStorage) -> Option<SocketAddr> {
    let v4 = address.as_sockaddr_in().map(|found| SocketAddr::V4((*found).into()));
    let found = v4.or_else(|| address.as_sockaddr_in6().map(|v6| SocketAddr::V6((*v6).into())))?;
    Some(SocketAddr::new(found.ip().to_canonical(), found.port()))
}

/// The sending side of a socket.
#[derive(Clone)]
pub(super) struct Sender {
    socket: UdpSocket,
    /// Cleared once UDP GSO turns out to be unsupported.
    use_gso: Arc<AtomicBool>,
}

impl Sender {
    /// Sends packets as one GSO message. All but the last must have the same length.
    async fn send_gso(&self, packets: &[(Packet, SocketAddr)]) -> io::Result<()> {
        let Some((first, to)) = packets.first() else { return Ok(()) };
        let size = u16::try_from(first.len()).map_err(io::Error::other)?;
        let to = SockaddrStorage::from(*to);
        let socket = self.socket.socket();
        let send = || {
            let slices: Vec<IoSlice<'_>> =
                packets.iter().map(|(packet, _)| IoSlice::new(packet)).collect();
            let cmsgs = [ControlMessage::UdpGsoSegments(&size)];
            sendmsg(socket.as_raw_fd(), &slices, &cmsgs, MsgFlags::MSG_DONTWAIT, Some(&to))
                .map_err(io::Error::from)
        };
        socket.async_io(Interest::WRITABLE, send).await.map(drop)
    }
}

impl UdpSend for Sender {
    type SendManyBuf = <UdpSocket as UdpSend>::SendManyBuf;

    async fn send_to(&self, packet: Packet, destination: SocketAddr) -> io::Result<()> {
        self.socket.send_to(packet, destination).await
    }

    fn max_number_of_packets_to_send(&self) -> usize {
        self.socket.max_number_of_packets_to_send()
    }

    async fn send_many_to(
        &self,
        buffer: &mut Self::SendManyBuf,
        packets: &mut Vec<(Packet, SocketAddr)>,
    ) -> io::Result<()> {
        while self.use_gso.load(Ordering::Relaxed) && !packets.is_empty() {
            let count = gso_batch_len(packets);
            if count == 1 && packets.len() == 1 {
                break;
            }
            match self.send_gso(&packets[..count]).await {
                Ok(()) => drop(packets.drain(..count)),
                Err(error) => {
                    if error.raw_os_error() == Some(Errno::EIO as i32) {
                        tracing::info!("disabling UDP segmentation offload: not supported");
                        self.use_gso.store(false, Ordering::Relaxed);
                    }
                    // Send the rest without GSO. That may work, for example for packets above the
                    // path MTU.
                    break;
                }
            }
        }
        if packets.is_empty() {
            return Ok(());
        }
        self.socket.send_many_to(buffer, packets).await
    }

    fn local_addr(&self) -> io::Result<Option<SocketAddr>> {
        UdpSend::local_addr(&self.socket)
    }

    fn set_fwmark(&self, mark: u32) -> io::Result<()> {
        self.socket.set_fwmark(mark)
    }
}

/// Returns the number of leading packets that fit into one GSO message.
fn gso_batch_len(packets: &[(Packet, SocketAddr)]) -> usize {
    let Some((first, to)) = packets.first() else { return 0 };
    let mut count = 0;
    let mut bytes = 0;
    for (packet, destination) in packets.iter().take(PACKETS_MAX) {
        if destination != to || packet.len() > first.len() || bytes + packet.len() > BYTES_MAX {
            break;
        }
        count += 1;
        bytes += packet.len();
        // Only the last may be shorter.
        if packet.len() < first.len() {
            break;
        }
    }
    count.max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packets_of_equal_length_and_destination_are_batched() {
        let to = |port| SocketAddr::from(([10, 0, 0, 1], port));
        let list = |packets: &[(usize, u16)]| {
            let packet = |length| Packet::copy_from(vec![0_u8; length].as_slice());
            let made: Vec<_> =
                packets.iter().map(|(len, port)| (packet(*len), to(*port))).collect();
            gso_batch_len(&made)
        };
        assert_eq!(list(&[]), 0);
        assert_eq!(list(&[(100, 1)]), 1);
        assert_eq!(list(&[(100, 1), (100, 1), (100, 2)]), 2);
        assert_eq!(list(&[(100, 1), (90, 1), (90, 1)]), 2);
        assert_eq!(list(&[(100, 1), (110, 1)]), 1);
        assert_eq!(list(&[(100, 1); 90]), PACKETS_MAX);
        assert_eq!(list(&[(1_400, 1); 90]), 46);
    }

    #[tokio::test]
    async fn a_batch_is_received_as_its_packets() {
        let params = UdpTransportFactoryParams { addr: None, port: 0, fwmark: None };
        let (sender, mut receiver) = SocketFactory::new().bind(&params).await.unwrap();
        let port = UdpSend::local_addr(&sender).unwrap().unwrap().port();
        let to = SocketAddr::from(([127, 0, 0, 1], port));
        let lengths: Vec<usize> = [[700; 50].as_slice(), &[31], &[900; 40]].concat();
        let packet = |length: &usize| (Packet::copy_from(vec![7; *length].as_slice()), to);
        let mut packets: Vec<_> = lengths.iter().map(packet).collect();
        sender.send_many_to(&mut Default::default(), &mut packets).await.unwrap();
        let mut buffers = RecvBuffers::default();
        let mut pool = PacketBufPool::new(4);
        let mut taken = Vec::new();
        while taken.len() < lengths.len() {
            let more = receiver.recv_many_from(&mut buffers, &mut pool, &mut taken);
            tokio::time::timeout(std::time::Duration::from_secs(20), more).await.unwrap().unwrap();
        }
        assert_eq!(taken.iter().map(|(packet, _)| packet.len()).collect::<Vec<_>>(), lengths);
        assert!(taken.iter().all(|(_, from)| *from == to));
    }

    #[tokio::test]
    async fn a_plain_socket_receives_a_batch_as_single_packets() {
        let params =
            UdpTransportFactoryParams { addr: Some([127, 0, 0, 1].into()), port: 0, fwmark: None };
        let (sender, _receiver) = SocketFactory::new().bind(&params).await.unwrap();
        let other = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        other.set_read_timeout(Some(std::time::Duration::from_secs(20))).unwrap();
        let to = other.local_addr().unwrap();
        let lengths = [900, 900, 900, 40, 1_200, 1_200, 7];
        let packet = |length: usize| (Packet::copy_from(vec![length as u8; length].as_slice()), to);
        let mut packets = Vec::from(lengths.map(packet));
        sender.send_many_to(&mut Default::default(), &mut packets).await.unwrap();
        assert!(packets.is_empty());
        let mut buffer = [0; 2_048];
        for length in lengths {
            assert_eq!(other.recv(&mut buffer).unwrap(), length);
            assert!(buffer[..length].iter().all(|byte| *byte == length as u8));
        }
    }
}
