//! The timestamps of a rekey's records. An expiry comes from an ACME CA, so it is not among them.

use crate::store::{Entity, Visit};
use jaco_model::entity::{AccountFailure, ExposedCertificate, Rekey};

impl Entity for Rekey {
    fn visit_times(&mut self, visit: Visit<'_>) {
        visit(&mut self.at);
    }
}

impl Entity for ExposedCertificate {
    fn visit_times(&mut self, visit: Visit<'_>) {
        visit_failure(&mut self.failure, visit);
    }
}

pub(super) fn visit_failure(failure: &mut Option<AccountFailure>, visit: Visit<'_>) {
    if let Some(failure) = failure {
        visit(&mut failure.since);
        visit(&mut failure.retry_at);
    }
}
