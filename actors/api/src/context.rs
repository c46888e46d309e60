//! [`Api`]: the state that all handlers share.

use crate::certificate_cache::CertificateCache;
use crate::cluster_handle::Cluster;
use crate::idempotency::LastMembershipChange;
use std::ops::Deref;

/// The cluster, and the values that the server keeps between requests.
pub(crate) struct Api {
    cluster: Cluster,
    pub(crate) certificate_cache: CertificateCache,
    pub(crate) last_membership_change: LastMembershipChange,
}

impl Api {
    pub(crate) fn new(cluster: Cluster) -> Api {
        Api {
            cluster,
            certificate_cache: CertificateCache::default(),
            last_membership_change: LastMembershipChange::default(),
        }
    }
}

impl Deref for Api {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}
