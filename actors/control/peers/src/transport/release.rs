//! Refuses members that run a release before that of the floor (ADR 0132).
//!
//! A hello names its sender's feature level since 0.10.0. Those of 0.9.0 and of older releases are
//! equal, and the recorded version of a member may be outdated in either direction. So this node asks
//! such a peer, on a connection of its own, for a method that only 0.9.0 has.

use std::time::Duration;

use jaco_model::level;
use jaco_wire::peer::{Frame, Hello, Method, Outcome, Purpose, Request};
use tokio::time::timeout;

use crate::transport::dial::handshake;
use crate::transport::peer::Peer;
use crate::transport::shared::{Shared, lock};

/// The limit for a probe while the peer waits for this node's hello. A peer that has moved cannot be
/// dialled, and its call with the new address must get through in time.
const DIAL_BACK_TIMEOUT: Duration = Duration::from_secs(1);

/// The result of the last probe of a peer whose hello has no level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Release {
    #[default]
    Unknown,
    Last,
    TooOld,
}

/// Returns true if this node may serve the connection that `peer` has opened.
pub(super) async fn admits_client(
    shared: &Shared,
    peer: &Peer,
    hello: &Hello,
    purpose: Purpose,
) -> bool {
    if timeout(DIAL_BACK_TIMEOUT, is_supported(shared, peer, hello)).await == Ok(true) {
        return true;
    }
    // Raft is of no use without a connection back, but a member that has moved needs its calls.
    purpose == Purpose::Calls && !is_too_old(peer)
}

/// Returns true if the last probe has found a release that is too old.
pub(super) fn is_too_old(peer: &Peer) -> bool {
    *lock(&peer.release) == Release::TooOld
}

/// Records that a peer does not answer, so that a rescue takes it for absent and not for too old.
pub(super) fn forget_refusal(peer: &Peer) {
    let mut release = lock(&peer.release);
    if *release == Release::TooOld {
        *release = Release::Unknown;
    }
}

/// Returns true if the sender of `hello` runs the last release or a later one. A peer that was too
/// old is asked again each time, because it may have been upgraded.
pub(super) async fn is_supported(shared: &Shared, peer: &Peer, hello: &Hello) -> bool {
    if hello.level >= level::FLOOR {
        // It may go back to any release.
        *lock(&peer.release) = Release::Unknown;
        return true;
    }
    if *lock(&peer.release) == Release::Last {
        return true;
    }
    let Some(found) = probe(shared, peer).await else { return false };
    let before = std::mem::replace(&mut *lock(&peer.release), found);
    if found == Release::TooOld && before != Release::TooOld {
        let fault = level::too_old(&format!("the member at {}", peer.address), "");
        tracing::error!(node = %peer.node, %fault, hint = fault.detail("hint"), "peer refused");
    }
    found == Release::Last
}

/// Returns `None` if the peer does not answer.
async fn probe(shared: &Shared, peer: &Peer) -> Option<Release> {
    let (mut connection, _) = handshake(shared, peer, Purpose::Calls).await.ok()?;
    // No handler decodes an empty payload, so the peer measures nothing.
    let method = Method::MeasureDisk.number();
    let request = Request { id: 1, method, payload: Vec::new(), timeout_ms: 0 };
    connection.writer.write(Frame::Call(request)).await.ok()?;
    match connection.reader.next_within(shared.config.limits.handshake_timeout).await.ok()? {
        Frame::Answer { outcome: Outcome::UnknownMethod, .. } => Some(Release::TooOld),
        Frame::Answer { .. } => Some(Release::Last),
        _ => None,
    }
}
