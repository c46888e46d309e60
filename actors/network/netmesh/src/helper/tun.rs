//! Packet I/O on the TUN interface, with TCP offloads.

use super::client_option;
use super::offload::{Coalescer, FRAME_MAX, segment};
use super::sys;
use gotatun::packet::{Ip, Packet, PacketBufPool};
use gotatun::tun::tun::{self, AbstractDevice, AsyncDevice};
use gotatun::tun::{IpRecv, IpSend, MtuWatcher};
use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::sync::{Mutex, Notify, watch};
use tokio::task::JoinSet;

const MTU_POLL_INTERVAL: Duration = Duration::from_secs(3);
/// Maximum number of buffered frames.
const MAX_BUFFERED: usize = 32;

/// Writes packets to the TUN interface.
///
/// gotatun does not signal the end of a batch. A packet that could be merged with the next is
/// buffered until the sending task yields, which lets the flush task run. Any other packet is
/// written immediately, after the buffered ones.
pub(super) struct TunWriter {
    buffered: Arc<WriteBuffer>,
    /// Aborts the flush task when dropped.
    _writer: JoinSet<()>,
}

/// Buffered frames, shared with the flush task.
struct WriteBuffer {
    device: Arc<AsyncDevice>,
    coalescer: Mutex<Coalescer>,
    non_empty: Notify,
}

/// Reads packets from the TUN interface.
pub(super) struct TunReader {
    device: Arc<AsyncDevice>,
    frame: Box<[u8]>,
    packets: Vec<Packet<Ip>>,
    mtu: watch::Receiver<u16>,
    /// Aborts the MTU polling task when dropped.
    _watch: JoinSet<()>,
}

/// Detects the deletion of the interface.
pub(super) struct DeletionWatch(AsyncFd<OwnedFd>);

impl DeletionWatch {
    /// Waits until the interface is deleted. The kernel signals this as an error without readable
    /// data, which does not wake a reader.
    pub(super) async fn wait(&self) {
        // Fails only when the runtime shuts down.
        let _ = self.0.ready(Interest::ERROR).await;
    }
}

/// Creates the interface and leaves it down.
///
/// # Errors
/// Fails if the kernel cannot create it or the name is in use.
pub(super) fn open(name: &str) -> Result<(TunWriter, TunReader, DeletionWatch), tun::Error> {
    let mut config = tun::Configuration::default();
    config.tun_name(name);
    config.platform_config(|platform| {
        platform.vnet_hdr(true);
    });
    let device = tun::create_as_async(&config)?;
    if let Err(error) = sys::enable_offloads(&*device) {
        tracing::warn!(%error, "cannot enable TCP segmentation offload");
    }
    let deletion = DeletionWatch(sys::watch_errors(&*device)?);
    let (mtu_sender, mtu) = watch::channel(device.mtu()?);
    let device = Arc::new(device);
    let mut watching = JoinSet::new();
    watching.spawn(watch_mtu(device.clone(), mtu_sender));
    let coalescer = Mutex::new(Coalescer::default());
    let buffered =
        Arc::new(WriteBuffer { device: device.clone(), coalescer, non_empty: Notify::new() });
    let mut writer = JoinSet::new();
    writer.spawn(flush(buffered.clone()));
    let frame = vec![0; FRAME_MAX].into_boxed_slice();
    let from = TunReader { device, frame, packets: Vec::new(), mtu, _watch: watching };
    Ok((TunWriter { buffered, _writer: writer }, from, deletion))
}

/// Polls the MTU. Notifications would need a netlink socket, and a short delay is acceptable.
async fn watch_mtu(device: Arc<AsyncDevice>, mtu_sender: watch::Sender<u16>) {
    loop {
        tokio::time::sleep(MTU_POLL_INTERVAL).await;
        // A deleted interface is reported by `DeletionWatch`.
        if let Ok(mtu) = device.mtu() {
            mtu_sender.send_if_modified(|old| std::mem::replace(old, mtu) != mtu);
        }
    }
}

/// Flushes the buffer each time it becomes non-empty.
async fn flush(buffered: Arc<WriteBuffer>) {
    loop {
        buffered.non_empty.notified().await;
        buffered.flush(&mut *buffered.coalescer.lock().await).await;
    }
}

impl WriteBuffer {
    async fn flush(&self, coalescer: &mut Coalescer) {
        for frame in coalescer.take() {
            // A rejected frame is dropped, as on any interface that is down.
            if let Err(error) = self.device.send(frame).await {
                tracing::trace!(%error, "cannot write a packet to the interface");
            }
        }
    }
}

impl IpSend for TunWriter {
    async fn send(&mut self, packet: Packet<Ip>) -> io::Result<()> {
        let mut coalescer = self.buffered.coalescer.lock().await;
        let is_first = coalescer.len() == 0;
        let mut packet = packet.into_bytes();
        client_option::unmask(&mut packet);
        if !coalescer.add(&packet) || coalescer.len() >= MAX_BUFFERED {
            self.buffered.flush(&mut coalescer).await;
        } else if is_first {
            self.buffered.non_empty.notify_one();
        }
        Ok(())
    }
}

impl IpRecv for TunReader {
    async fn recv<'a>(
        &'a mut self,
        pool: &mut PacketBufPool,
    ) -> io::Result<impl Iterator<Item = Packet<Ip>> + Send + 'a> {
        let length = self.device.recv(&mut self.frame).await?;
        let packets = &mut self.packets;
        segment(self.frame.get(..length).unwrap_or_default(), |parts, finish| {
            let mut packet = pool.get();
            let buffer = packet.buf_mut();
            buffer.clear();
            parts.iter().for_each(|part| buffer.extend_from_slice(part));
            finish(buffer);
            client_option::mask(buffer);
            // Packets that are too short for an IP header are dropped.
            packets.extend(packet.try_into_ip().ok());
        });
        Ok(self.packets.drain(..))
    }

    fn mtu(&self) -> MtuWatcher {
        self.mtu.clone().into()
    }
}
