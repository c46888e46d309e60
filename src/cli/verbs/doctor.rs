//! `jaco doctor`: checks the daemon, the cluster, this host and the configuration, and says whether
//! the cluster is ready for production.

mod backups;
mod children;
mod deployments;
mod production;
mod summary;

use crate::check::{self, Check, Grade};
use crate::client::Client;
use crate::output::{notice, one_line, show, wrap_message};
use crate::{Failure, Globals, Outcome, host};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{
    CertificateState, CertificateView, ClusterView, DefectView, EntryView, NodeCondition,
    NodeState, NodeView, ProxyView,
};
use jaco_endpoints::{GetCluster, GetVersion, ListCertificates};
use jaco_model::ErrorCode;
use production::Production;
use serde::Serialize;
use std::time::Duration;

/// check the cluster, and say what production still needs
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "doctor")]
pub(crate) struct Doctor {
    /// only check the daemon's configuration, and print every setting
    #[argh(switch)]
    config: bool,
    /// the configuration file of the daemon (default: /etc/jaco/jacod.yaml)
    #[argh(positional, arg_name = "PATH")]
    path: Option<String>,
}

/// JSON output of `doctor`.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(super) struct Report {
    ok: bool,
    checks: Vec<Check>,
    production: Production,
}

/// The longest line of prose on a terminal.
const COLUMNS_MAX: usize = 100;

pub(crate) fn run(globals: &Globals, verb: &Doctor) -> Outcome {
    if verb.config {
        return host::check_configuration(globals, verb.path.as_deref());
    }
    if verb.path.is_some() {
        return Err(Failure::usage("doctor takes a PATH only with --config"));
    }
    let client = Client::new(globals)?;
    let cluster = settled_cluster(&client);
    let has_cluster = cluster.as_ref().is_ok_and(|view| view.initialized);
    let (mut checks, advice) = match cluster {
        Ok(view) if view.initialized => (daemon(&client, &view), production::fetch(&client)),
        Ok(view) => (daemon(&client, &view), production::unchecked("there is no cluster yet")),
        Err(failure) => (
            vec![unanswered(&client, &failure)],
            production::unchecked("the daemon has not answered"),
        ),
    };
    if client.is_remote() {
        let server = client.server();
        notice(
            globals,
            &format!("To check the kernel and the firewall of {server}, run `jaco doctor` there."),
        );
    } else {
        checks.extend(host::checks());
    }
    let production = Production::new(advice, &checks);
    let report = Report { ok: !checks.iter().any(Check::has_failed), checks, production };
    show(globals, &report, || text(globals, &report));
    if has_cluster {
        for warning in deployments::warnings(&client) {
            notice(globals, &warning);
        }
    }
    if report.ok { Ok(()) } else { Err(Failure::Silent(1)) }
}

/// Formats the checks, problems first, and then the advice. A pipe and `-v` get a row for each check.
fn text(globals: &Globals, report: &Report) -> String {
    let mut checks = report.checks.clone();
    checks.sort_by_key(|check| match check.result {
        Grade::Fail => 0,
        Grade::Warn => 1,
        Grade::Ok => 2,
    });
    let width = globals.width();
    let results = if width.is_some() && !globals.verbose {
        summary::text(&checks, width)
    } else {
        check::table(&checks, width)
    };
    format!("{results}\n{}", report.production.text(&checks, width))
}

/// Formats one line. On a terminal it is wrapped between words.
fn fit(line: &str, width: Option<usize>) -> String {
    let line = one_line(line);
    match width {
        Some(width) => wrap_message(&line, width.min(COLUMNS_MAX)) + "\n",
        None => line + "\n",
    }
}

/// Returns the failed check of a daemon that has not shown its cluster.
fn unanswered(client: &Client, failure: &Failure) -> Check {
    let fault = failure.fault();
    let words = fault.map(|fault| fault.message.clone()).unwrap_or_default();
    let hint = fault.and_then(|fault| fault.detail("hint").or(fault.detail("servers")));
    let is_down_here = !client.is_remote() && failure.is(ErrorCode::Unreachable);
    let hint = match hint {
        Some(hint) if !is_down_here => hint,
        _ => "start it with: systemctl start jaco",
    };
    Check::fail("daemon", words, hint)
}

/// Checks the daemon, its cluster and the engines through the API.
fn daemon(client: &Client, view: &ClusterView) -> Vec<Check> {
    let mut checks = vec![Check::ok("daemon", format!("listening on {}", client.server()))];
    checks.extend(version(client));
    if !view.initialized {
        checks.push(Check::warn("cluster", "not in a cluster", "jaco cluster init"));
        return checks;
    }
    let retry = "wait a few seconds and try again";
    checks.push(match (view.warnings.first(), &view.leader) {
        (Some(cause), _) => {
            Check::fail("leader", &cause.message, cause.detail("hint").unwrap_or(retry))
        }
        (None, Some(leader)) => Check::ok("leader", leader.clone()),
        (None, None) => Check::fail("leader", "there is no leader", retry),
    });
    checks.extend(view.key_error.iter().map(|fault| {
        Check::fail("keys", &fault.message, fault.detail("hint").unwrap_or_default())
    }));
    checks.extend(view.rekey_warning.iter().map(|fault| {
        Check::warn("keys", &fault.message, fault.detail("hint").unwrap_or_default())
    }));
    checks.extend(children::checks(&view.children));
    checks.extend(view.proxy.iter().map(proxy));
    checks.extend(view.entry.iter().map(entry));
    checks.extend(view.nodes.iter().flat_map(defects));
    checks.extend(view.nodes.iter().map(engine));
    checks.extend(view.nodes.iter().filter_map(ports));
    checks.extend(view.nodes.iter().filter_map(witness));
    if !client.is_remote() {
        checks.extend(host::boot());
    }
    checks.extend(addresses(view));
    checks.extend(certificates(client));
    checks.extend(backups::checks(client, view));
    checks
}

/// A new node reports its engine at once, or its absence after 10 s.
const FIRST_REPORT_POLLS: u32 = 48;
const FIRST_REPORT_EVERY: Duration = Duration::from_millis(250);

/// Fetches the cluster once every new node has reported its engine, or has had the time to.
fn settled_cluster(client: &Client) -> Result<ClusterView, Failure> {
    for _ in 0..FIRST_REPORT_POLLS {
        let view = client.call(GetCluster {})?;
        if !view.nodes.iter().any(is_unreported) {
            return Ok(view);
        }
        client.pause(FIRST_REPORT_EVERY);
    }
    client.call(GetCluster {})
}

/// Returns true if a new node has reported neither its engine nor the lack of one.
fn is_unreported(node: &NodeView) -> bool {
    node.status == NodeState::Joining
        && node.engine_version.is_empty()
        && node.conditions.is_empty()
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
fn certificates(client: &Client) -> Vec<Check> {
    let rows = client.call(ListCertificates {}).unwrap_or_default();
    if rows.is_empty() {
        return Vec::new();
    }
    let bad: Vec<Check> = rows.iter().filter_map(certificate).collect();
    if bad.is_empty() {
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

/// Checks that the daemon has this binary's version. After an update it needs a restart.
fn version(client: &Client) -> Option<Check> {
    let server = client.call(GetVersion {}).ok()?;
    let ours = jaco_release::VERSION;
    let theirs = server.version;
    Some(if theirs == ours {
        Check::ok("version", theirs)
    } else {
        Check::warn(
            "version",
            format!("the daemon is {theirs}, but this client is {ours}"),
            if client.is_remote() { "upgrade the older one" } else { "systemctl restart jaco" },
        )
    })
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
        (None, None) => Check::ok("entry", crate::entry::summary(view, crate::time::now())),
    }
}

/// Warns if another process uses an ingress port of the node.
fn ports(node: &NodeView) -> Option<Check> {
    if !node.conditions.contains(&NodeCondition::PortInUse) {
        return None;
    }
    let message = "an ingress port is in use by another process";
    let hint = "`jaco why node HOST` shows the port, `sudo ss -ltnp` the process";
    Some(Check::warn("ports", message, hint).on_host(&node.hostname))
}

/// Warns if a node of a pair has no third machine by which to judge its own network.
fn witness(node: &NodeView) -> Option<Check> {
    if !node.conditions.contains(&NodeCondition::WitnessMissing) {
        return None;
    }
    let message = "if the two nodes lose contact, this one cannot tell which of them is cut off";
    let hint = "add a third node, or set `witness: [HOST:PORT]` in jacod.yaml to a third machine";
    Some(Check::warn("witness", message, hint).on_host(&node.hostname))
}

/// Fails for each thing that a host cannot do.
fn defects(node: &NodeView) -> impl Iterator<Item = Check> {
    let check = |defect: &DefectView| Check::fail("host", &defect.message, &defect.hint);
    node.defects.iter().map(move |defect| check(defect).on_host(&node.hostname))
}

/// Returns true for a condition that [`ports`] or [`defects`] reports.
fn has_own_check(node: &NodeView, condition: &NodeCondition) -> bool {
    matches!(condition, NodeCondition::PortInUse | NodeCondition::WitnessMissing)
        || node.defects.iter().any(|defect| defect.condition == *condition)
}

/// Checks the engine and the conditions of one node.
fn engine(node: &NodeView) -> Check {
    let mut conditions = node.conditions.clone();
    conditions.retain(|condition| !has_own_check(node, condition));
    let check = if node.status == NodeState::Down {
        Check::warn("engine", "unknown, because the node is down", "jaco node list")
    } else if is_unreported(node) {
        Check::warn("engine", "the node has not reported its Docker version yet", "jaco node list")
    } else if conditions.contains(&NodeCondition::OpenFilesExhausted) {
        Check::fail(
            "engine",
            "the daemon has run out of open files",
            "raise LimitNOFILE of jaco.service, and restart the daemon",
        )
    } else if node.engine_version.is_empty() {
        Check::fail(
            "engine",
            "Docker Engine does not answer",
            "is Docker running, and may the daemon use its socket?",
        )
    } else if conditions.is_empty() {
        Check::ok("engine", format!("Docker Engine {}", node.engine_version))
    } else {
        let words = Vec::from_iter(conditions.iter().map(NodeCondition::as_str));
        let message = format!("the node reports {}", words.join(", "));
        Check::warn("engine", message, remedy(&conditions[0]))
    };
    check.on_host(&node.hostname)
}

fn remedy(condition: &NodeCondition) -> &'static str {
    match condition {
        NodeCondition::DiskPressure => {
            "free space on Docker's disk; `du -xhd2 /var/lib/docker` shows the usage"
        }
        NodeCondition::IptablesFailed => {
            "run `jaco install` there again; the daemon's log has the error"
        }
        NodeCondition::DnsPortInUse => {
            "bind the host's name server to specific addresses; see `sudo ss -lunp`"
        }
        NodeCondition::PoolConflict => "remove the route or address that the daemon's log names",
        _ => "`jaco why node NAME` explains it",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_endpoints::view::{RetiredProxyView, ServingProxyView};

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
    fn a_port_in_use_is_not_an_engine_problem() {
        let node = NodeView {
            hostname: "n1".to_owned(),
            engine_version: "28.5.1".to_owned(),
            conditions: vec![NodeCondition::PortInUse],
            ..NodeView::default()
        };
        assert_eq!(engine(&node).result, Grade::Ok);
        assert_eq!(
            ports(&node).map(|check| (check.id, check.result)),
            Some(("ports".into(), Grade::Warn))
        );
        let well = NodeView { conditions: vec![NodeCondition::Suspect], ..node };
        assert_eq!((engine(&well).result, ports(&well).is_none()), (Grade::Warn, true));
    }

    #[test]
    fn a_missing_witness_is_not_an_engine_problem() {
        let node = NodeView {
            engine_version: "28.5.1".to_owned(),
            conditions: vec![NodeCondition::WitnessMissing],
            ..NodeView::default()
        };
        assert_eq!(engine(&node).result, Grade::Ok);
        assert_eq!(witness(&node).map(|check| check.result), Some(Grade::Warn));
    }

    #[test]
    fn a_defect_fails_and_is_not_an_engine_problem() {
        let condition = NodeCondition::PacketsDropped;
        let node = NodeView {
            engine_version: "28.5.1".to_owned(),
            conditions: vec![condition.clone()],
            defects: vec![DefectView { condition, ..DefectView::default() }],
            ..NodeView::default()
        };
        assert_eq!(engine(&node).result, Grade::Ok);
        assert_eq!(Vec::from_iter(defects(&node).map(|check| check.result)), [Grade::Fail]);
    }

    #[test]
    fn an_engine_fails_only_once_its_node_says_so() {
        let new = NodeView { status: NodeState::Joining, ..NodeView::default() };
        assert_eq!(engine(&new).result, Grade::Warn);
        let without = NodeView { conditions: vec![NodeCondition::EngineUnavailable], ..new };
        assert_eq!(engine(&without).result, Grade::Fail);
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
