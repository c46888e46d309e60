//! Derives the checks of a cluster from the daemon's answers: its problems, and what only `doctor` checks.

use super::answers::{Answer, Answers};
use super::problems::Problems;
use super::{backups, children, nodes};
use crate::output::check::Check;
use jaco_endpoints::view::{
    CertificateState, CertificateView, ClusterView, EntryView, ProblemCode, ProxyView,
};

pub(super) fn checks(view: &ClusterView, answers: &Answers) -> Vec<Check> {
    let listed = answers.status.as_ref().map(|status| status.problems.clone());
    let mut problems = Problems(listed.unwrap_or_default());
    let mut checks = vec![problems.show_in(leader(view), &ProblemCode::NoLeader, None)];
    checks.extend(own_address(view));
    checks.extend(view.key_error.iter().map(|fault| {
        Check::fail("keys", &fault.message, fault.detail("hint").unwrap_or_default())
    }));
    checks.extend(view.rekey_warning.iter().map(|fault| {
        Check::warn("keys", &fault.message, fault.detail("hint").unwrap_or_default())
    }));
    checks.extend(children::checks(&view.children));
    checks.extend(view.proxy.iter().map(proxy));
    if let Some(shown) = &view.entry {
        checks.push(problems.show_in(entry(shown), &ProblemCode::EntryDown, None));
    }
    for node in &view.nodes {
        checks.extend(nodes::checks(node, &mut problems));
    }
    checks.extend(addresses(view));
    checks.extend(certificates(&answers.certificates, &mut problems));
    checks.extend(backups::checks(view, &answers.targets, &mut problems));
    checks.extend(problems.into_warnings());
    if let Err(cause) = &answers.status {
        checks.push(Check::not_checked("problems", cause));
        checks.push(Check::not_checked("deployments", cause));
    }
    checks
}

fn leader(view: &ClusterView) -> Check {
    let retry = "wait a few seconds and try again";
    match (view.warnings.first(), &view.leader) {
        (Some(cause), _) => {
            Check::fail("leader", &cause.message, cause.detail("hint").unwrap_or(retry))
        }
        (None, Some(leader)) => Check::ok("leader", leader.clone()),
        (None, None) => Check::fail("leader", "there is no leader", retry),
    }
}

/// Names a missing address or carrier. A node without peers works without it.
fn own_address(view: &ClusterView) -> Option<Check> {
    let fault = view.address_error.as_ref()?;
    let hint = fault.detail("hint").unwrap_or_default();
    Some(if view.nodes.len() > 1 {
        Check::fail("address", &fault.message, hint)
    } else {
        Check::warn("address", &fault.message, hint)
    })
}

/// Pool usage, in percent, at which the check warns.
const POOL_NEARLY_FULL: u64 = 80;

/// Checks the usage of the address pool.
fn addresses(view: &ClusterView) -> Option<Check> {
    let pool = view.pool.as_ref()?;
    let used = view.pool_use?;
    let message = format!("{used} % of the addresses for containers ({pool}) are taken");
    Some(if used < POOL_NEARLY_FULL {
        Check::ok("addresses", message)
    } else {
        let hint = "run `jaco cluster set ipam_pool=<superset>`, or remove unused deployments";
        Check::warn("addresses", message, hint)
    })
}

/// Checks the ingress certificates.
fn certificates(rows: &Answer<Vec<CertificateView>>, problems: &mut Problems) -> Vec<Check> {
    let rows = match rows {
        Ok(rows) => rows,
        Err(cause) => return vec![Check::not_checked("certificates", cause)],
    };
    let kinds = [ProblemCode::CertificateMissing, ProblemCode::CertificateExpiring];
    let mut bad = Vec::new();
    for row in rows {
        if let Some(check) = certificate(row) {
            let domain = Some(row.domain.as_str());
            bad.push(kinds.iter().fold(check, |check, kind| problems.show_in(check, kind, domain)));
        }
    }
    if !rows.is_empty() && bad.is_empty() && !kinds.iter().any(|kind| problems.has(kind)) {
        vec![Check::ok("certificates", format!("{} without errors", rows.len()))]
    } else {
        bad
    }
}

/// Returns a warning or failure if the certificate needs attention.
fn certificate(row: &CertificateView) -> Option<Check> {
    let hint = format!("jaco why cert {}", row.domain);
    let message = match (&row.alarm, &row.last_error) {
        (Some(alarm), _) => alarm,
        (None, Some(error)) => error,
        (None, None) => return None,
    };
    let message = format!("{}: {message}", row.domain);
    if row.state == CertificateState::Expired {
        return Some(Check::fail("certificates", message, &hint));
    }
    Some(Check::warn("certificates", message, &hint))
}

/// Names the proxy processes. A retired one is no fault, but gets a tip, because it runs old code.
fn proxy(view: &ProxyView) -> Check {
    if view.serving.is_none() {
        return Check::warn("proxy", view.to_string(), "if this lasts, read `journalctl -u jaco`");
    }
    let mut check = Check::ok("proxy", view.to_string());
    if !view.retired.is_empty() {
        let hint = "a retired proxy exits after its last connection; to end it now, run \
                    `systemctl stop jaco` and `systemctl start jaco`, which cuts all connections";
        check.hint = Some(hint.to_owned());
    }
    check
}

fn entry(view: &EntryView) -> Check {
    let details = "jaco cluster status";
    match (&view.error, &view.warning) {
        (Some(fault), _) => {
            Check::fail("entry", &fault.message, fault.detail("hint").unwrap_or(details))
        }
        (None, Some(warning)) => Check::warn("entry", warning, details),
        (None, None) => Check::ok("entry", crate::wait::entry::summary(view, crate::time::now())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::check::Grade;
    use jaco_endpoints::view::{
        NodeCondition, NodeState, NodeView, ProblemRow, RetiredProxyView, ServingProxyView,
        StatusView,
    };

    fn healthy() -> ClusterView {
        let node = NodeView {
            hostname: "a".to_owned(),
            status: NodeState::Ready,
            engine_version: "28.5.1".to_owned(),
            ..NodeView::default()
        };
        ClusterView { leader: Some("a".to_owned()), nodes: vec![node], ..ClusterView::default() }
    }

    fn listing(kinds: &[&str]) -> Answers {
        let problems = kinds.iter().map(|kind| ProblemRow {
            kind: (*kind).into(),
            subject: "a".to_owned(),
            summary: "listed".to_owned(),
            ..ProblemRow::default()
        });
        Answers {
            status: Ok(StatusView { problems: problems.collect(), ..StatusView::default() }),
            certificates: Ok(Vec::new()),
            targets: Ok(Vec::new()),
        }
    }

    fn findings(view: &ClusterView, answers: &Answers) -> Vec<String> {
        let found = checks(view, answers).into_iter().filter(|check| check.result != Grade::Ok);
        found.map(|check| format!("{} {:?}: {}", check.id, check.result, check.message)).collect()
    }

    #[test]
    fn each_kind_of_problem_is_shown_once() {
        for kind in ProblemCode::WORDS.iter().copied().chain(["newer"]) {
            let found = findings(&healthy(), &listing(&[kind]));
            assert!(found.len() == 1 && found[0].ends_with("Warn: listed"), "{kind}: {found:?}");
        }
    }

    #[test]
    fn a_check_has_the_same_name_and_grade_with_and_without_the_list() {
        let mut view = healthy();
        view.nodes[0].engine_version.clear();
        view.nodes[0].conditions.push(NodeCondition::EngineUnavailable);
        assert_eq!(findings(&view, &listing(&["engine_down"])), ["engine Fail: listed"]);
        assert_eq!(findings(&view, &listing(&[])), ["engine Fail: Docker Engine does not answer"]);
    }

    #[test]
    fn each_failed_request_is_named_with_its_cause() {
        let answers = Answers {
            certificates: Err("one".to_owned()),
            targets: Err("two".to_owned()),
            status: Err("three".to_owned()),
        };
        let expected = [
            "certificates NotChecked: one",
            "backups NotChecked: two",
            "problems NotChecked: three",
            "deployments NotChecked: three",
        ];
        assert_eq!(findings(&healthy(), &answers), expected);
    }

    #[test]
    fn a_retired_proxy_gets_a_tip_and_a_missing_one_a_warning() {
        let outcome = |view: &ProxyView| (proxy(view).result, proxy(view).hint.is_some());
        let mut view = ProxyView::default();
        assert_eq!(outcome(&view), (Grade::Warn, true));
        view.serving = Some(ServingProxyView::default());
        assert_eq!(outcome(&view), (Grade::Ok, false));
        view.retired.push(RetiredProxyView::default());
        assert_eq!(outcome(&view), (Grade::Ok, true));
    }

    #[test]
    fn a_certificate_is_reported_when_it_needs_action() {
        let row = |state: &str, alarm: Option<&str>| CertificateView {
            domain: "shop.test".to_owned(),
            state: state.into(),
            alarm: alarm.map(str::to_owned),
            ..CertificateView::default()
        };
        let result = |row| certificate(&row).map(|check| check.result);
        assert_eq!(result(row("active", None)), None);
        assert_eq!(result(row("active", Some("it expires in 3 days"))), Some(Grade::Warn));
        assert_eq!(result(row("expired", Some("it has expired"))), Some(Grade::Fail));
        let failed = CertificateView { last_error: Some("no".into()), ..row("failed", None) };
        assert_eq!(result(failed), Some(Grade::Warn));
    }
}
