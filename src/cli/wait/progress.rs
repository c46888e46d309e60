//! Waits for a rollout and shows its progress: redrawn in place on a terminal, otherwise one line
//! per change.

use super::failed_revision::add_log_tail;
use super::{Pace, Waiter};
use crate::connect::client::Client;
use crate::output::screen::{Block, with_resizes};
use crate::output::{eprint_line, one_line, upper};
use crate::time::parse_duration_flag;
use crate::verbs::deploy::apply::print_warning;
use crate::wait;
use crate::{Failure, Globals, Outcome};
use jaco_endpoints::view::{
    DeploymentState, Exemption, Progress, RolloutFailure, ServiceProgress, WaitFor, Warning,
};
use jaco_endpoints::{Wait, WaitQuery};
use jaco_model::{ErrorCode, Fault, Millis};
use std::cell::RefCell;

/// The final result of a wait.
#[derive(Debug)]
pub(crate) struct WaitResult {
    /// The deployment's status.
    pub(crate) status: DeploymentState,
    /// The revision whose content was restored.
    pub(crate) restored: Option<u64>,
    pub(crate) services: Vec<ServiceProgress>,
    pub(crate) warnings: Vec<Warning>,
    /// Set if the condition was not reached.
    pub(crate) error: Option<Fault>,
}

impl WaitResult {
    /// Returns the exit code, which is 0 if the condition was reached.
    pub(crate) fn code(&self) -> u8 {
        self.error.as_ref().map_or(0, |fault| fault.code.exit_code())
    }
}

const PACE: Pace = Pace::every_ms(250);

/// Returns a wait for `goal` on a whole deployment. A `limit` of 0 waits forever.
pub fn wait_for(name: &str, goal: WaitFor, revision: Option<u64>, limit: Millis) -> Wait {
    let query = WaitQuery { goal, revision, timeout_ms: limit.0, service: None };
    Wait { name: name.to_owned(), query }
}

/// Like `watch`, but fails unless the goal is reached.
pub fn reach(globals: &Globals, client: &Client, wanted: &Wait) -> Result<(), Failure> {
    watch(globals, client, wanted)?.error.map_or(Ok(()), |error| Err(error.into()))
}

/// Like [`reach`], for a change of replicas that is complete even if no node can open a port.
pub(crate) fn reach_replicas(globals: &Globals, client: &Client, wanted: &Wait) -> Outcome {
    match watch(globals, client, wanted)?.error {
        Some(error) if is_closed_port(&error) => {
            print_warning(globals, &error);
            Ok(())
        }
        Some(error) => Err(error.into()),
        None => Ok(()),
    }
}

/// Like [`reach_replicas`], for a change that leaves a stopped deployment stopped.
pub(crate) fn reach_unless_stopped(
    globals: &Globals,
    client: &Client,
    wanted: &Wait,
) -> Result<(), Failure> {
    let reached = reach_replicas(globals, client, wanted);
    if !reached.as_ref().is_err_and(|failure| failure.fault().is_some_and(is_target_stopped)) {
        return reached;
    }
    notify_stopped(globals, &wanted.name);
    Ok(())
}

/// Waits until a service is active on data that has just been switched. A stopped one stays stopped.
pub(crate) fn reach_service(
    globals: &Globals,
    client: &Client,
    deployment: &str,
    service: &str,
    limit: Millis,
) -> Outcome {
    let mut wanted = wait_for(deployment, WaitFor::Active, None, limit);
    wanted.query.service = Some(service.to_owned());
    let reached = reach_replicas(globals, client, &wanted);
    if !reached.as_ref().is_err_and(|failure| failure.fault().is_some_and(is_target_stopped)) {
        return reached;
    }
    let name = format!("{deployment}/{service}");
    crate::notice(globals, &format!("{name} is stopped; `jaco start {name}` starts it"));
    Ok(())
}

/// Returns true if a wait has ended because its target is stopped, rather than a dependency.
pub(crate) fn is_target_stopped(fault: &Fault) -> bool {
    fault.code == ErrorCode::Stopped && fault.dependency().is_none()
}

/// Returns true for the error or warning of a wait about a port that nodes cannot open.
pub(crate) fn is_closed_port(fault: &Fault) -> bool {
    fault.code == ErrorCode::PortConflict
}

pub(crate) fn notify_stopped(globals: &Globals, name: &str) {
    crate::notice(
        globals,
        &format!("{name} is stopped; the change applies at `jaco start {name}`"),
    );
}

/// Waits, shows progress, and warns of ports that are closed on some nodes. Ctrl-C ends the wait,
/// but not the rollout.
pub(crate) fn watch(
    globals: &Globals,
    client: &Client,
    wanted: &Wait,
) -> Result<WaitResult, Failure> {
    let display = RefCell::new(Display::new(globals));
    let read = read_across_restarts(&display, client, wanted);
    let result = client.until_interrupted(with_resizes(read, || display.borrow().block.redraw()));
    drop(display);
    let Some(result) = result.transpose()? else {
        eprint_line(&format!("The operation continues; follow it with: jaco wait {}", wanted.name));
        return Err(wait::canceled());
    };
    for warning in result.warnings.iter().filter(|warning| is_closed_port(warning)) {
        print_warning(globals, warning);
    }
    Ok(result)
}

/// Reads the progress stream and reconnects if the daemon restarts, since the rollout continues.
async fn read_across_restarts(
    display: &RefCell<Display>,
    client: &Client,
    wanted: &Wait,
) -> Result<WaitResult, Failure> {
    let mut waiter = Waiter::new(PACE, Millis(wanted.query.timeout_ms));
    let mut rest = wanted.clone();
    let mut has_begun = false;
    loop {
        let failure = match read(display, client, &rest).await {
            Ok(result) => return Ok(result),
            Err(failure) => failure,
        };
        let has_received = std::mem::take(&mut display.borrow_mut().has_received);
        // A server that has never answered may be mistyped, which is reported immediately.
        let is_lost_early = !has_begun && client.has_had_answer() && wait::is_away(&failure);
        let is_new_outage = has_received || is_lost_early;
        if is_new_outage {
            has_begun = true;
            waiter.end_outage();
        }
        if !has_begun || waiter.is_late() {
            return Err(failure);
        }
        waiter.outlast(failure)?;
        if is_new_outage {
            display.borrow_mut().show_outage();
        }
        waiter.pause().await;
        rest.query.timeout_ms = waiter.time_left().0;
    }
}

async fn read(
    display: &RefCell<Display>,
    client: &Client,
    wanted: &Wait,
) -> Result<WaitResult, Failure> {
    let mut lines = client.lines(wanted.clone()).await?;
    loop {
        let Some(progress) = lines.next().await? else {
            return Err(Fault::new(
                ErrorCode::Unreachable,
                "the daemon ended the wait without a result",
            )
            .into());
        };
        display.borrow_mut().has_received = true;
        match progress {
            Progress::Step { services, .. } => display.borrow_mut().show(&services),
            Progress::Reached { status, services, warnings, .. } => {
                display.borrow_mut().show(&services);
                return Ok(WaitResult { status, restored: None, services, warnings, error: None });
            }
            Progress::Ended {
                mut error,
                status,
                restored_revision: restored,
                services,
                warnings,
                ..
            } => {
                display.borrow_mut().show(&services);
                // Frees the connection for the next request.
                drop(lines);
                add_log_tail(client, &mut error.details).await;
                return Ok(WaitResult { status, restored, services, warnings, error: Some(error) });
            }
        }
    }
}

/// Renders progress and remembers the last lines, so that only changes are printed.
#[derive(Default)]
struct Display {
    live: bool,
    quiet: bool,
    lines: Vec<String>,
    block: Block,
    /// The current connection has delivered at least one line.
    has_received: bool,
}

impl Display {
    fn new(globals: &Globals) -> Display {
        let quiet = globals.quiet || globals.output != crate::Format::Table;
        Display { live: globals.is_live(), quiet, ..Display::default() }
    }

    fn show(&mut self, services: &[ServiceProgress]) {
        let lines: Vec<String> = services.iter().map(line).collect();
        if self.quiet || lines == self.lines {
            return;
        }
        if self.live {
            let mut shown = Vec::from_iter(services.iter().zip(&lines));
            if shown.len() > Block::height() {
                // Only the first lines fit, so those that are finished go last.
                shown.sort_by_key(|(service, _)| {
                    service.running == service.wanted
                        && service.doing.is_empty()
                        && service.monitor_ms.is_none()
                        && service.failure.is_none()
                });
            }
            self.block.draw(shown.iter().map(|(_, line)| format!("{line}\n")).collect());
        } else {
            lines
                .iter()
                .filter(|line| !self.lines.contains(line))
                .for_each(|line| eprint_line(line));
        }
        self.lines = lines;
    }

    fn show_outage(&mut self) {
        let line = "  the connection is lost; reconnecting";
        if !self.quiet {
            if self.live {
                self.block.draw(format!("{line}\n"));
            } else {
                eprint_line(line);
            }
        }
        self.lines.clear();
    }
}

/// Formats one service, such as `web 2/3 running, 1 pulling node-1`. A failure comes first.
fn line(service: &ServiceProgress) -> String {
    let name = &service.name;
    if let (Some(monitor), None) = (service.monitor_ms, &service.failure) {
        return format!("  {name}: the new version serves; watching it for {}", Millis(monitor));
    }
    let consequence = match &service.failure {
        None => return format!("  {name} {}", counts(service)),
        Some(RolloutFailure::RollingBack) => "rolling back",
        Some(RolloutFailure::RolledBack) => "rolled back",
        Some(RolloutFailure::Paused) => "rollout paused",
        Some(RolloutFailure::Other(_)) => "rollout ended",
    };
    if service.wanted == 0 && service.doing.is_empty() {
        return format!("  {name} FAILED, {consequence}");
    }
    // The failed version of a job may have run. The rollback skips only the earlier one.
    let state = if matches!(service.exemption, Some(Exemption::SkippedByRollback)) {
        with_activities("its earlier version does not run again".to_owned(), service, 1)
    } else {
        counts(service)
    };
    format!("  {name} FAILED, {consequence}: {state}")
}

fn counts(service: &ServiceProgress) -> String {
    let ServiceProgress { wanted, running, failed, completed, .. } = service;
    // The counts say nothing about a scheduled service, or a job that a rollback went on without.
    if let Some(exemption) = &service.exemption {
        return with_activities(note_for(exemption).to_owned(), service, 1);
    }
    // Old replicas keep serving until they are replaced, so "running" would be misleading.
    let replaced = service.is_replacing();
    let verb = if *completed {
        "completed"
    } else if replaced {
        "updated"
    } else {
        "running"
    };
    let mut text = format!("{running}/{wanted} {verb}");
    if *failed > 0 {
        text.push_str(&format!(", {failed} {}", upper("failed")));
    }
    with_activities(text, service, 0)
}

/// Returns the words that take the place of the counts.
fn note_for(exemption: &Exemption) -> &str {
    match exemption {
        Exemption::SkippedByRollback => "is not started, because a rollback has skipped it",
        Exemption::SkippedByRestore => "is not run after the restore",
        Exemption::Scheduled | Exemption::FailedInRollback | Exemption::Other(_) => {
            exemption.activity()
        }
    }
}

/// Appends the activities from `first` on. A semicolon ends a message, which may end in a number.
fn with_activities(mut text: String, service: &ServiceProgress, first: usize) -> String {
    let mut separator = ", ";
    for (position, activity) in service.doing.iter().enumerate().skip(first) {
        text.push_str(separator);
        text.push_str(&one_line(activity));
        separator = if service.has_message(position) { "; " } else { ", " };
    }
    text
}

/// Parses `--timeout`; `0` disables the timeout.
pub fn parse_timeout(text: &str) -> Result<Millis, Failure> {
    parse_duration_flag("--timeout", text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_that_is_being_replaced_counts_what_is_updated() {
        let service = |doing: &[&str]| ServiceProgress {
            name: "web".to_owned(),
            wanted: 3,
            running: 1,
            failed: 0,
            completed: false,
            replacing: None,
            with_message: None,
            exemption: None,
            monitor_ms: None,
            failure: None,
            doing: doing.iter().map(|what| (*what).to_owned()).collect(),
        };
        assert_eq!(line(&service(&["2 starting node-1"])), "  web 1/3 running, 2 starting node-1");
        let stated = ServiceProgress { replacing: Some(true), ..service(&["2 old"]) };
        assert_eq!(line(&stated), "  web 1/3 updated, 2 old");
        let watched = ServiceProgress { running: 3, monitor_ms: Some(5_000), ..service(&[]) };
        assert_eq!(line(&watched), "  web: the new version serves; watching it for 5s");
        let job = ServiceProgress { wanted: 1, completed: true, ..service(&[]) };
        assert_eq!(line(&job), "  web 1/1 completed");
        let exempted = |exemption, doing: &[&str]| ServiceProgress {
            exemption: Some(exemption),
            ..service(doing)
        };
        assert_eq!(line(&exempted(Exemption::Scheduled, &["scheduled"])), "  web scheduled");
        let skipped = exempted(Exemption::SkippedByRollback, &["skipped", "1 running node-1"]);
        assert_eq!(
            line(&skipped),
            "  web is not started, because a rollback has skipped it, 1 running node-1"
        );
        assert_eq!(
            line(&exempted(Exemption::SkippedByRestore, &["skipped"])),
            "  web is not run after the restore"
        );
        let exempt = ServiceProgress {
            exemption: Some(Exemption::Scheduled),
            with_message: Some(vec![2]),
            ..service(&["timed", "a: b", "c", "d"])
        };
        assert_eq!(line(&exempt), "  web scheduled, a: b, c; d");
    }

    #[test]
    fn a_service_that_was_rolled_back_does_not_look_like_a_success() {
        let service = |replicas| ServiceProgress {
            name: "web".to_owned(),
            wanted: replicas,
            running: replicas,
            failure: Some(RolloutFailure::RolledBack),
            ..ServiceProgress::default()
        };
        assert_eq!(line(&service(2)), "  web FAILED, rolled back: 2/2 running");
        assert_eq!(line(&service(0)), "  web FAILED, rolled back");
        let job = ServiceProgress { exemption: Some(Exemption::SkippedByRollback), ..service(1) };
        assert_eq!(line(&job), "  web FAILED, rolled back: its earlier version does not run again");
    }
}
