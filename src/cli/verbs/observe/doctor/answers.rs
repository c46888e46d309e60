//! Asks the daemon for the facts of the checks, and keeps the cause of each missing answer.

use super::production;
use crate::Failure;
use crate::connect::client::Client;
use jaco_endpoints::view::{CertificateView, ClusterView, StatusView, TargetView};
use jaco_endpoints::{GetStatus, ListBackupTargets, ListCertificates, StatusQuery};

/// A reply, or the reason why there is none.
pub(super) type Answer<T> = Result<T, String>;

/// The facts about a cluster that its [`ClusterView`] lacks.
pub(super) struct Answers {
    pub(super) status: Answer<StatusView>,
    pub(super) certificates: Answer<Vec<CertificateView>>,
    /// Empty unless the cluster was rescued or restored.
    pub(super) targets: Answer<Vec<TargetView>>,
}

impl Answers {
    pub(super) fn fetch(client: &Client, view: &ClusterView) -> Answers {
        let status = answer(client.call(GetStatus { query: StatusQuery::default() }));
        let certificates = answer(client.call(ListCertificates {}));
        let targets = if view.epoch.is_some_and(|epoch| epoch > 1) {
            answer(client.call(ListBackupTargets {}))
        } else {
            Ok(Vec::new())
        };
        Answers { status, certificates, targets }
    }
}

pub(super) fn answer<T>(reply: Result<T, Failure>) -> Answer<T> {
    reply.map_err(|failure| production::cause(&failure).to_owned())
}
