//! Packet I/O on the TUN interface, with TCP offloads.

use super::offload::{FRAME_MAX, Joiner, cut};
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

const LOOK_EVERY: Duration = Duration::from_secs(3);
/// Maximum number of buffered frames.
const WAITING_MAX: usize = 32;

/// Writes packets to the TUN interface.
///
/// gotatun does not signal the end of a batch. A packet that could be merged with the next is
/// buffered until the sending task yields, which lets the flush task run. Any other packet is
/// written immediately, after the buffered ones.
pub(super) struct ToKernel {
    waiting: Arc<Waiting>,
    /// Aborts the flush task when dropped.
    _writer: JoinSet<()>,
}

/// Buffered frames, shared with the flush task.
struct Waiting {
    device: Arc<AsyncDevice>,
    joiner: Mutex<Joiner>,
    begins: Notify,
}

/// Reads packets from the TUN interface.
pub(super) struct FromKernel {
    device: Arc<AsyncDevice>,
    frame: Box<[u8]>,
    packets: Vec<Packet<Ip>>,
    mtu: watch::Receiver<u16>,
    /// Aborts the MTU polling task when dropped.
    _watch: JoinSet<()>,
}

/// Detects the deletion of the interface.
pub(super) struct Gone(AsyncFd<OwnedFd>);

impl Gone {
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
pub(super) fn open(name: &str) -> Result<(ToKernel, FromKernel, Gone), tun::Error> {
    let mut wanted = tun::Configuration::default();
    wanted.tun_name(name);
    wanted.platform_config(|platform| {
        platform.vnet_hdr(true);
    });
    let device = tun::create_as_async(&wanted)?;
    if let Err(error) = sys::take_large_pieces(&*device) {
        tracing::warn!(%error, "cannot enable TCP segmentation offload");
    }
    let gone = Gone(sys::watch_errors(&*device)?);
    let (told, mtu) = watch::channel(device.mtu()?);
    let device = Arc::new(device);
    let mut watching = JoinSet::new();
    watching.spawn(watch_mtu(device.clone(), told));
    let joiner = Mutex::new(Joiner::default());
    let waiting = Arc::new(Waiting { device: device.clone(), joiner, begins: Notify::new() });
    let mut writer = JoinSet::new();
    writer.spawn(write(waiting.clone()));
    let frame = vec![0; FRAME_MAX].into_boxed_slice();
    let from = FromKernel { device, frame, packets: Vec::new(), mtu, _watch: watching };
    Ok((ToKernel { waiting, _writer: writer }, from, gone))
}

/// Polls the MTU. Notifications would need a netlink socket, and a short delay is acceptable.
async fn watch_mtu(device: Arc<AsyncDevice>, told: watch::Sender<u16>) {
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        // A deleted interface is reported by `DeletionWatch`.
        if let Ok(mtu) = device.mtu() {
            told.send_if_modified(|old| std::mem::replace(old, mtu) != mtu);
        }
    }
}

/// Flushes the buffer each time it becomes non-empty.
async fn write(waiting: Arc<Waiting>) {
    loop {
        waiting.begins.notified().await;
        waiting.write(&mut *waiting.joiner.lock().await).await;
    }
}

impl Waiting {
    async fn write(&self, joiner: &mut Joiner) {
        for frame in joiner.take() {
            // A rejected frame is dropped, as on any interface that is down.
            if let Err(error) = self.device.send(frame).await {
                tracing::trace!(%error, "cannot write a packet to the interface");
            }
        }
    }
}

impl IpSend for ToKernel {
    async fn send(&mut self, packet: Packet<Ip>) -> io::Result<()> {
        let mut joiner = self.waiting.joiner.lock().await;
        let is_first = joiner.len() == 0;
        if !joiner.add(&packet.into_bytes()) || joiner.len() >= WAITING_MAX {
            self.waiting.write(&mut joiner).await;
        } else if is_first {
            self.waiting.begins.notify_one();
        }
        Ok(())
    }
}

impl IpRecv for FromKernel {
    async fn recv<'a>(
        &'a mut self,
        pool: &mut PacketBufPool,
    ) -> io::Result<impl Iterator<Item = Packet<Ip>> + Send + 'a> {
        let length = self.device.recv(&mut self.frame).await?;
        let packets = &mut self.packets;
        cut(self.frame.get(..length).unwrap_or_default(), |parts, finish| {
            let mut packet = pool.get();
            let buffer = packet.buf_mut();
            buffer.clear();
            parts.iter().for_each(|part| buffer.extend_from_slice(part));
            finish(buffer);
            // Packets that are too short for an IP header are dropped.
            packets.extend(packet.try_into_ip().ok());
        });
        Ok(self.packets.drain(..))
    }

    fn mtu(&self) -> MtuWatcher {
        self.mtu.clone().into()
    }
}
