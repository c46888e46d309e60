//! Settings, MTU limits and timing constants of the mesh.

use jaco_model::NodeId;
use std::time::Duration;

/// Settings of the mesh core, fixed at startup.
#[derive(Clone, Debug)]
pub struct Settings {
    /// This node.
    pub me: NodeId,
    /// UDP port of the tunnel, 51820 unless set.
    pub port: u16,
    /// Tunnel MTU, if the operator configured one.
    pub mtu: Option<u16>,
    /// Seed for the jitter of the back-off.
    pub seed: u64,
}

/// Minimum tunnel MTU. Linux removes IPv6 from a link below 1280, but the mesh carries only IPv4.
pub(crate) const MTU_FLOOR: u16 = 1000;
/// Maximum tunnel MTU, unless the operator configures another.
pub(crate) const MTU_CAP: u16 = 1420;
/// Bytes that the tunnel adds to a packet over IPv6.
pub(crate) const OVERHEAD: u32 = 80;
/// Bytes between the sizes that a search tries. WireGuard pads packets to a multiple of 16.
pub(crate) const MTU_STEP: u16 = 16;
/// Time from a trial of a larger MTU that has failed to the next.
pub(crate) const MTU_TRIAL_INTERVAL: Duration = Duration::from_mins(5);
/// Number of consecutive lost MTU probes after which smaller sizes are tried.
pub(crate) const MTU_PROBE_ATTEMPTS: u8 = 3;
pub(crate) const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// Time from a successful MTU probe to the next.
pub(crate) const MTU_PROBE_INTERVAL: Duration = Duration::from_secs(30);
/// An MTU probe that is not acknowledged within this time is lost.
pub(crate) const MTU_PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// A direction without a successful probe for this long is broken.
pub(crate) const PATH_TIMEOUT: Duration = Duration::from_millis(2_500);
/// Maximum number of probes by which a valid acknowledgement may lag.
pub(crate) const MAX_ACK_LAG: u64 = 20;
/// Time until a broken path tries the next endpoint, and between further attempts.
pub(crate) const ROTATE_AFTER: Duration = Duration::from_secs(5);
/// Time until the peer of a broken path is removed and added again.
pub(crate) const RESET_AFTER: Duration = Duration::from_secs(15);
/// Minimum time between two resets of one peer.
pub(crate) const RESET_INTERVAL: Duration = Duration::from_mins(1);
/// If most paths are broken for this long, the interface is set down and up.
pub(crate) const BOUNCE_AFTER: Duration = Duration::from_mins(1);
/// Minimum time between two interface bounces.
pub(crate) const BOUNCE_INTERVAL: Duration = Duration::from_mins(10);
/// WireGuard repeats the handshake every two minutes, so an older one indicates no live session.
pub(crate) const HANDSHAKE_STALE: Duration = Duration::from_mins(3);
/// Time between periodic reads of the installed configuration.
pub(crate) const OBSERVE_INTERVAL: Duration = Duration::from_secs(30);
/// Replaces [`OBSERVE_INTERVAL`] while any path is broken.
pub(crate) const OBSERVE_INTERVAL_DEGRADED: Duration = Duration::from_secs(5);
/// More rounds of changes than this within [`ROUND_WINDOW`], for the same desired mesh, mean that
/// another process reverts them.
pub(crate) const MAX_ROUNDS: u32 = 10;
/// Time over which rounds are counted.
pub(crate) const ROUND_WINDOW: Duration = Duration::from_secs(10);
/// Initial and maximum back-off after a failure.
pub(crate) const RETRY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(30));
