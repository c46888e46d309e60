//! Automatic renewal of this node's cluster certificate, with a new key each time. It also works
//! after expiry, in case the cluster was down.

use crate::daemon::hub::Hub;
use crate::daemon::membership::{self, RenewCertificate, internal};
use jaco_api::Membership;
use jaco_model::{Fault, NodeId, WallMs};
use jaco_peers::NodeFiles;
use jaco_peers::pki::{NodeKey, Validity};
use jaco_peers::tls::Identity;
use std::path::PathBuf;
use std::time::Duration;
use tokio::sync::watch;

/// Interval between expiry checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(60 * 60);

/// The interval while this node's clock disagrees with the leader's, when every check would renew.
const SKEWED_CHECK_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);

/// The inputs of the renewal task.
#[derive(Clone)]
pub(crate) struct Renewal {
    pub(crate) hub: Hub,
    /// Signals when there is a leader.
    pub(crate) membership: watch::Receiver<Membership>,
    pub(crate) node: NodeId,
    pub(crate) identity: Identity,
    pub(crate) data_dir: PathBuf,
    /// From 0 to 100. Keeps the members from renewing at the same time.
    pub(crate) jitter: u64,
}

/// Returns true once a third of the lifetime remains, ± 10 % of that third depending on `jitter`. A
/// certificate that is not valid yet is also due, because it was signed with a clock that ran
/// ahead.
fn is_due(validity: Validity, now: WallMs, jitter: u64) -> bool {
    if now < validity.not_before {
        return true;
    }
    let life = validity.not_after.0.saturating_sub(validity.not_before.0);
    let third = life / 3;
    let early = third / 10 * 2 * jitter.min(100) / 100;
    let left = validity.not_after.0.saturating_sub(now.0);
    left <= third.saturating_sub(third / 10).saturating_add(early)
}

/// Checks the certificate periodically and renews it when it is due.
pub(crate) async fn watch(mut renewal: Renewal) {
    let is_due = |renewal: &Renewal| {
        let now = WallMs(renewal.hub.now().wall.0);
        is_due(renewal.identity.validity(), now, renewal.jitter)
    };
    loop {
        let mut pause = CHECK_INTERVAL;
        if is_due(&renewal) {
            if renewal.hub.now().wall.0 > renewal.identity.validity().not_after.0 {
                tracing::warn!("the node's certificate has expired; requesting a new one");
            }
            // After a start there may be no leader for a long time.
            let has_leader = |membership: &Membership| {
                matches!(membership, Membership::Member { leader: Some(_), .. })
            };
            if renewal.membership.wait_for(has_leader).await.is_err() {
                return;
            }
            match renew(&renewal).await {
                Ok(()) if is_due(&renewal) => {
                    pause = SKEWED_CHECK_INTERVAL;
                    tracing::warn!("the clocks of this node and the leader are far apart");
                }
                Ok(()) => tracing::info!("the node's certificate was renewed"),
                Err(fault) => tracing::warn!(%fault, "the node's certificate was not renewed"),
            }
        }
        tokio::time::sleep(pause).await;
    }
}

/// Obtains a new certificate from the leader, stores it and switches to it.
async fn renew(renewal: &Renewal) -> Result<(), Fault> {
    let Renewal { hub, node, identity, data_dir, .. } = renewal;
    let key = NodeKey::create().map_err(internal)?;
    let certificate = match hub.remote_leader() {
        Some(leader) => {
            let response = hub.rpc().call(&leader, RenewCertificate(key.csr_der));
            String::from_utf8(response.await?.0).map_err(internal)?
        }
        None => membership::renew(hub, node, key.csr_der).await?,
    };
    let (_, _, cluster_ca) = membership::cluster_ca(&hub.state())?;
    let files = NodeFiles { roots: cluster_ca.cert_pem, certificate, key: key.key_pem };
    files.write(data_dir).map_err(internal)?;
    identity.replace(&files.roots, &files.certificate, &files.key).map_err(internal)
}

#[cfg(test)]
mod tests;
