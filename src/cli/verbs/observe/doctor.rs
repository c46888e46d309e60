//! `jaco doctor`: checks the daemon, the cluster, this host and the configuration, and says whether
//! the cluster is ready for production.

mod answers;
mod backups;
mod children;
mod cluster;
mod deployments;
mod nodes;
mod problems;
mod production;
mod summary;

use super::survival;
use crate::connect::client::Client;
use crate::output::check::{self, Check, Grade};
use crate::output::{notice, one_line, show, wrap_message};
use crate::wait::{Pace, Waiter};
use crate::{Failure, Globals, Outcome, host};
use answers::{Answer, Answers, answer};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{ClusterView, NodeState, NodeView, VersionView};
use jaco_endpoints::{GetCluster, GetVersion};
use jaco_model::{ErrorCode, Millis};
use production::Production;
use serde::Serialize;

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
pub(crate) struct Report {
    ok: bool,
    checks: Vec<Check>,
    production: Production,
    /// One line for each deployment. They never change the exit code.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    survival: Vec<String>,
}

/// The longest line of prose on a terminal.
const COLUMNS_MAX: usize = 100;

pub(crate) fn run(globals: &Globals, verb: &Doctor) -> Outcome {
    if verb.config {
        return host::current().check_configuration(globals, verb.path.as_deref());
    }
    if verb.path.is_some() {
        return Err(Failure::usage("doctor takes a PATH only with --config"));
    }
    let client = Client::new(globals)?;
    let mut warnings = Vec::new();
    let mut verdicts = Vec::new();
    let (mut checks, advice) = match settled_cluster(&client) {
        Ok(view) if view.initialized => {
            let answers = Answers::fetch(&client, &view);
            if let Ok(status) = &answers.status {
                warnings = deployments::warnings(status);
                verdicts = survival::lines(&status.deployments);
            }
            let mut checks = daemon(&client, &view);
            checks.extend(cluster::checks(&view, &answers));
            (checks, production::fetch(&client))
        }
        Ok(view) => (daemon(&client, &view), production::unchecked("there is no cluster yet")),
        Err(failure) => (
            vec![
                unanswered(&client, &failure),
                Check::not_checked("cluster", "the daemon has not answered"),
            ],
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
        checks.extend(host::current().checks());
    }
    let production = Production::new(advice, &checks);
    let ok = !checks.iter().any(Check::has_failed);
    let report = Report { ok, checks, production, survival: verdicts };
    show(globals, &report, || text(globals, &report));
    for warning in warnings {
        notice(globals, &warning);
    }
    if report.ok { Ok(()) } else { Err(Failure::Silent(1)) }
}

/// Formats the checks, problems first, and then the advice. A pipe and `-v` get a row for each check.
fn text(globals: &Globals, report: &Report) -> String {
    let mut checks = report.checks.clone();
    checks.sort_by_key(|check| match check.result {
        Grade::Fail => 0,
        Grade::Warn => 1,
        Grade::NotChecked => 2,
        Grade::Ok => 3,
    });
    let width = globals.width();
    let mut results = if width.is_some() && !globals.verbose {
        summary::text(&checks, width)
    } else {
        check::table(&checks, width)
    };
    if !report.survival.is_empty() {
        results += &format!("\n{}\n", survival::TITLE);
        results.extend(report.survival.iter().map(|line| fit(line, width)));
    }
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
    let hint = fault.and_then(|fault| fault.detail("hint").or(fault.server_failures()));
    let is_down_here = !client.is_remote() && failure.is(ErrorCode::Unreachable);
    let hint = match hint {
        Some(hint) if !is_down_here => hint,
        _ => "start it with: systemctl start jaco",
    };
    Check::fail("daemon", words, hint)
}

/// Checks the daemon itself.
fn daemon(client: &Client, view: &ClusterView) -> Vec<Check> {
    let mut checks = vec![Check::ok("daemon", format!("listening on {}", client.server()))];
    checks.push(version(answer(client.call(GetVersion {})), client.is_remote()));
    if !view.initialized {
        checks.push(Check::warn("cluster", "not in a cluster", "jaco cluster init"));
    } else if !client.is_remote() {
        checks.extend(host::current().boot());
    }
    checks
}

/// A new node reports its engine at once, or its absence after 10 s.
const FIRST_REPORT_MAX: Millis = Millis::secs(12);
const PACE: Pace = Pace::every_ms(250);

/// Fetches the cluster once every new node has reported its engine, or has had the time to.
pub(crate) fn settled_cluster(client: &Client) -> Result<ClusterView, Failure> {
    let look = || -> Result<Option<ClusterView>, Failure> {
        let view = client.call(GetCluster {})?;
        Ok((!view.nodes.iter().any(is_unreported)).then_some(view))
    };
    // A daemon that is away from the start is a finding, and is not waited for.
    if let Some(view) = look()? {
        return Ok(view);
    }
    let settled = Waiter::new(PACE, FIRST_REPORT_MAX).until(client, look)?;
    settled.map_or_else(|| client.call(GetCluster {}), Ok)
}

/// Returns true if a new node has reported neither its engine nor the lack of one.
fn is_unreported(node: &NodeView) -> bool {
    node.status == NodeState::Joining
        && node.engine_version.is_empty()
        && node.conditions.is_empty()
}

/// Checks that the daemon has this binary's version. After an update it needs a restart.
fn version(server: Answer<VersionView>, is_remote: bool) -> Check {
    let ours = jaco_release::VERSION;
    let theirs = match server {
        Ok(server) => server.version,
        Err(cause) => return Check::not_checked("version", &cause),
    };
    if theirs == ours {
        Check::ok("version", theirs)
    } else {
        Check::warn(
            "version",
            format!("the daemon is {theirs}, but this client is {ours}"),
            if is_remote { "upgrade the older one" } else { "systemctl restart jaco" },
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_version_is_named_and_has_not_passed() {
        let text = summary::text(&[version(Err("no reply".to_owned()), false)], None);
        assert!(text.starts_with("Not checked: version: no reply\n\n0 of 1 checks"), "{text}");
    }
}
