//! Asks the daemon for the facts of the checks, and keeps the cause of each missing answer.

use super::production;
use crate::Failure;
use crate::connect::client::Client;
use crate::connect::reconnect::or_too_old;
use jaco_endpoints::view::{CertificateView, ClusterView, ProblemRow, StatusView, TargetView};
use jaco_endpoints::{
    GetOverview, GetStatus, ListBackupTargets, ListCertificates, OverviewQuery, StatusQuery,
};

/// A reply, or the reason why there is none.
pub(super) type Answer<T> = Result<T, String>;

/// The facts about a cluster that its [`ClusterView`] lacks.
pub(super) struct Answers {
    pub(super) status: Answer<StatusView>,
    pub(super) problems: Answer<Vec<ProblemRow>>,
    pub(super) certificates: Answer<Vec<CertificateView>>,
    /// Empty unless the cluster was rescued or restored.
    pub(super) targets: Answer<Vec<TargetView>>,
}

impl Answers {
    pub(super) fn fetch(client: &Client, view: &ClusterView) -> Answers {
        let status = answer(client, client.call(GetStatus { query: StatusQuery::default() }));
        let problems = match &status {
            Ok(StatusView { problems: Some(problems), .. }) => Ok(problems.clone()),
            _ => problems_of_dashboard(client),
        };
        let certificates = answer(client, client.call(ListCertificates {}));
        let targets = if view.epoch.is_some_and(|epoch| epoch > 1) {
            answer(client, client.call(ListBackupTargets {}))
        } else {
            Ok(Vec::new())
        };
        Answers { status, problems, certificates, targets }
    }

    /// Returns the list of problems, or else the part of it that an older daemon has in its status.
    pub(super) fn known_problems(&self) -> Vec<ProblemRow> {
        match (&self.problems, &self.status) {
            (Ok(problems), _) => problems.clone(),
            (Err(_), Ok(status)) => status.backup_problems.iter().map(ProblemRow::from).collect(),
            (Err(_), Err(_)) => Vec::new(),
        }
    }
}

/// Before 0.8.0, only the overview has the list.
fn problems_of_dashboard(client: &Client) -> Answer<Vec<ProblemRow>> {
    let overview = client.call_once(GetOverview { query: OverviewQuery { watch: false } });
    Ok(answer(client, overview)?.problems.iter().map(ProblemRow::from).collect())
}

pub(super) fn answer<T>(client: &Client, reply: Result<T, Failure>) -> Answer<T> {
    reply.map_err(|failure| {
        production::cause(&or_too_old(client, "answer that", failure)).to_owned()
    })
}
