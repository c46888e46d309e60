//! [`Handle`], the form of a handler, and [`Api`], the state that all handlers share.

use crate::follow::RunningCheck;
use crate::server::cluster_handle::Cluster;
use crate::server::idempotency::LastMembershipChange;
use crate::server::request::RequestContext;
use crate::server::response::{ApiResult, Respond};
use crate::traffic::certificate_cache::CertificateCache;
use jaco_endpoints::Endpoint;
use jaco_model::access::Rights;
use std::ops::Deref;
use std::sync::Arc;

/// The handler of an endpoint. It runs only for a caller who may make that call, and the states
/// of its `api` hold only what that caller may read.
pub(crate) trait Handle: Endpoint<Reply: Respond> {
    async fn handle(
        self,
        api: Arc<Api>,
        request: RequestContext,
    ) -> ApiResult<<Self::Reply as Respond>::Output>;
}

/// The cluster, and the values that the server keeps between requests.
#[derive(Clone)]
pub(crate) struct Api {
    cluster: Cluster,
    pub(crate) certificate_cache: Arc<CertificateCache>,
    pub(crate) last_membership_change: Arc<LastMembershipChange>,
    /// Set on the socket of a follow's agent.
    pub(crate) check: Option<Arc<RunningCheck>>,
}

impl Api {
    pub(crate) fn new(cluster: Cluster) -> Api {
        Api {
            cluster,
            certificate_cache: Arc::default(),
            last_membership_change: Arc::default(),
            check: None,
        }
    }

    /// Returns the API as a caller with `rights` sees it.
    pub(crate) fn for_caller(&self, rights: Rights) -> Api {
        Api { cluster: self.cluster.visible_to(rights), ..self.clone() }
    }
}

impl Deref for Api {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}
