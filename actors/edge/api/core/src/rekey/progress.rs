//! Describes the progress of the last rekey.

use super::steps;
use jaco_endpoints::view::{RekeyProgress, RekeyView, Warning};
use jaco_kit_core::shell_quote;
use jaco_model::entity::{AccountFailure, AcmeAccount, ExposedCertificate, Node, NodeStatus};
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_queries::exposed_accounts;
use jaco_reports::{is_rekeying, unconfirmed_nodes};
use jaco_state::State;

/// Returns the warning of `status` and `doctor`, until the rekey is done.
pub fn unfinished(state: &State) -> Option<Warning> {
    if !is_rekeying(state) {
        return None;
    }
    let at = state.last_rekey()?.at;
    let message = format!("the rekey of {at} is not finished, so some old keys are still valid");
    let fault = Fault::new(ErrorCode::RekeyUnfinished, message).with_condition("rekey");
    Some(fault.with("hint", "`jaco cluster rekey --status` shows what is open"))
}

pub fn view(state: &State, ca_digest: String, now: WallMs) -> RekeyView {
    let Some(rekey) = state.last_rekey() else {
        return RekeyView { ca_digest, done: true, settled: true, ..RekeyView::default() };
    };
    let accounts = exposed_accounts(state).map(|account| open_account(state, account));
    let accounts = progress(rekey.n_accounts, accounts);
    let certificates = state.exposed_certificates.values();
    let certificates = progress(
        rekey.n_certificates,
        certificates.map(|exposed| open_certificate(state, exposed)),
    );
    let data_key =
        rekey.is_data_key_exposed.then(|| "a node that has it must replace it".to_owned());

    let has_acme_work = !accounts.open.is_empty() || !certificates.open.is_empty();
    let is_waiting = unconfirmed_nodes(state).any(|node| !rekey.kept.contains(&node.id))
        || rekey.is_data_key_exposed
        || (has_acme_work && !state.is_paused());
    RekeyView {
        rekeyed_at: Some(rekey.at.to_string()),
        ca_digest,
        done: !is_rekeying(state),
        settled: !is_waiting,
        nodes: progress(state.nodes.len(), unconfirmed_nodes(state).map(open_node)),
        data_key: progress(1, data_key),
        accounts,
        certificates,
        warnings: rekey.warnings.iter().map(ToString::to_string).collect(),
        steps: steps::list(state, now),
    }
}

fn progress(total: usize, open: impl IntoIterator<Item = String>) -> RekeyProgress {
    let mut open = Vec::from_iter(open);
    open.sort();
    RekeyProgress { done: total.saturating_sub(open.len()), total, open }
}

fn open_node(node: &Node) -> String {
    if node.status == NodeStatus::Down {
        format!("{} is down", node.name)
    } else {
        format!("{} has not confirmed a new certificate yet", node.name)
    }
}

fn open_account(state: &State, account: &AcmeAccount) -> String {
    let failure = account.key_change.as_ref().and_then(|change| change.failure.as_ref());
    format!("the key change at {} {}", account.directory, delay(state, failure))
}

fn open_certificate(state: &State, exposed: &ExposedCertificate) -> String {
    if state.lacks_successor(exposed) && !state.is_paused() {
        return format!("jaco why cert {}", shell_quote(&exposed.domain));
    }
    format!("the revocation for {} {}", exposed.domain, delay(state, exposed.failure.as_ref()))
}

/// Completes a sentence about a request to an ACME CA.
fn delay(state: &State, failure: Option<&AccountFailure>) -> String {
    if state.is_paused() {
        return "waits for `jaco cluster resume`".to_owned();
    }
    match failure {
        Some(AccountFailure { retry_at, detail, .. }) => {
            format!("is tried again at {retry_at}: {detail}")
        }
        None => "is due".to_owned(),
    }
}
