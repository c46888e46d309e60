//! `jaco cron`: lists, runs, pauses and resumes schedules.

use crate::connect::client::Client;
use crate::output::{Table, Tone, coloured, notice, short_time, show, state};
use crate::wait::progress::parse_timeout;
use crate::wait::runs;
use crate::{Failure, Format, Globals, Outcome, project};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{ScheduleRequest, ScheduleView};
use jaco_endpoints::{ListSchedules, PauseSchedules, ResumeSchedules, RunSchedule};

/// list, run, pause and resume scheduled jobs
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "cron")]
pub(crate) struct Cron {
    #[argh(subcommand)]
    verb: Verb,
}

#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand)]
enum Verb {
    Ls(Ls),
    Run(Run),
    Pause(Pause),
    Resume(Resume),
}

/// list the schedules with their next time and last result
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "ls")]
struct Ls {
    /// a deployment or service (default: everything)
    #[argh(positional, arg_name = "TARGET")]
    target: Option<String>,
}

/// run a scheduled job now
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "run")]
struct Run {
    /// a deployment, a service, or SERVICE/NAME for one of a service's schedules (default: this
    /// directory's project)
    #[argh(positional, arg_name = "SCHEDULE")]
    schedule: Option<String>,
    /// wait until the run ends, and fail unless it succeeds
    #[argh(switch)]
    wait: bool,
    /// stop waiting after this time; 0 waits forever (default: 10m)
    #[argh(option, arg_name = "DURATION", default = "String::from(\"10m\")")]
    timeout: String,
}

/// pause schedules
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "pause")]
struct Pause {
    /// a deployment, a service, or SERVICE/NAME for one of a service's schedules (default: this
    /// directory's project)
    #[argh(positional, arg_name = "SCHEDULE")]
    schedule: Option<String>,
}

/// resume paused schedules
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "resume")]
struct Resume {
    /// a deployment, a service, or SERVICE/NAME for one of a service's schedules (default: this
    /// directory's project)
    #[argh(positional, arg_name = "SCHEDULE")]
    schedule: Option<String>,
}

pub(crate) fn run(globals: &Globals, client: &Client, verb: Cron) -> Outcome {
    match verb.verb {
        Verb::Ls(Ls { target }) => list(globals, client, target.as_deref()),
        Verb::Run(verb) => run_now(globals, client, &verb),
        Verb::Pause(Pause { schedule }) => switch(globals, client, schedule.as_deref(), true),
        Verb::Resume(Resume { schedule }) => switch(globals, client, schedule.as_deref(), false),
    }
}

fn list(globals: &Globals, client: &Client, target: Option<&str>) -> Outcome {
    let rows = client.call(ListSchedules { query: super::job::query(globals, client, target)? })?;
    show(globals, &rows, || table(globals, &rows));
    Ok(())
}

pub(crate) fn table(globals: &Globals, rows: &[ScheduleView]) -> String {
    Table::of(rows)
        .column("SCHEDULE", |row| &row.schedule)
        .column("EXPRESSION", |row| &row.expression)
        .column("TIMEZONE", |row| &row.timezone)
        .column("NEXT", |row| match row.next.first() {
            _ if row.paused => coloured(globals, "paused", Tone::Bad),
            Some(time) => short_time(globals, time),
            None => coloured(globals, "stopped", Tone::Neutral),
        })
        .optional("LAST", |row| row.last.as_ref().map(|run| state(globals, &run.state)))
        .optional("PROBLEM", |row| row.problem.as_ref().map(ToString::to_string))
        .spare(&["TIMEZONE", "EXPRESSION"])
        .fit(globals.width())
}

fn run_now(globals: &Globals, client: &Client, verb: &Run) -> Outcome {
    let limit = parse_timeout(&verb.timeout)?;
    let (name, body) = resolve(globals, client, verb.schedule.as_deref())?;
    let mut run = client.call(RunSchedule { name, body })?;
    if globals.output == Format::Table {
        crate::print(&format!("{}\n", run.run));
    }
    // A run that is skipped has ended at once.
    let waits = verb.wait || run.ended;
    let fault = if waits { runs::await_success(globals, client, &mut run, limit)? } else { None };
    if waits && fault.is_none() && globals.output == Format::Table {
        notice(globals, &format!("The run {} has succeeded.", run.run));
    }
    show(globals, &run, String::new);
    fault.map_or(Ok(()), |fault| Err(fault.into()))
}

fn switch(globals: &Globals, client: &Client, given: Option<&str>, pauses: bool) -> Outcome {
    let (name, body) = resolve(globals, client, given)?;
    let (done, rows) = if pauses {
        ("Paused", client.call(PauseSchedules { name, body })?)
    } else {
        ("Resumed", client.call(ResumeSchedules { name, body })?)
    };
    show(globals, &rows, || rows.iter().map(|row| format!("{done} {}\n", row.schedule)).collect());
    rows.iter().filter_map(caveat).for_each(|line| notice(globals, &line));
    Ok(())
}

/// Returns the notice for a paused schedule whose run goes on, or a resumed one that cannot start.
fn caveat(row: &ScheduleView) -> Option<String> {
    if row.paused {
        let id = &row.last.as_ref().filter(|run| !run.ended)?.run;
        return Some(format!("The run {id} goes on; stop it with: jaco job cancel {id}"));
    }
    let service = format!("{}/{}", row.deployment, row.service);
    let line = format!("{} starts no run before `jaco start {service}`", row.schedule);
    row.next.is_empty().then_some(line)
}

/// Returns the deployment and the selection among its schedules.
pub(crate) fn resolve(
    globals: &Globals,
    client: &Client,
    given: Option<&str>,
) -> Result<(String, ScheduleRequest), Failure> {
    let target = match given.and_then(|given| given.split_once('/')) {
        Some((first, rest)) if rest.contains('/') => format!("{first}/{rest}"),
        // In a project, two parts may be a service and the name of its schedule.
        Some((first, rest)) => format!("{}/{rest}", project::target(globals, client, Some(first))?),
        None => project::target(globals, client, given)?,
    };
    split(&target)
}

fn split(target: &str) -> Result<(String, ScheduleRequest), Failure> {
    let mut parts = target.split('/').map(str::to_owned);
    match (parts.next(), parts.next(), parts.next(), parts.next()) {
        (Some(deployment), service, name, None) if !target.split('/').any(str::is_empty) => {
            Ok((deployment, ScheduleRequest { service, name }))
        }
        _ => Err(Failure::usage(format!("\"{target}\" is not DEPLOYMENT[/SERVICE[/NAME]]"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_endpoints::view::RunView;
    use jaco_model::{ErrorCode, Fault};

    #[test]
    fn a_schedule_has_up_to_three_parts() {
        let all = ScheduleRequest::default();
        assert_eq!(split("shop").unwrap(), ("shop".to_owned(), all));
        let one = ScheduleRequest { service: Some("web".into()), name: Some("clean".into()) };
        assert_eq!(split("shop/web/clean").unwrap(), ("shop".to_owned(), one));
        for bad in ["", "shop/", "/web", "shop//clean", "shop/web/clean/now"] {
            assert!(split(bad).unwrap_err().is(ErrorCode::Usage), "{bad}");
        }
    }

    #[test]
    fn the_table_has_the_next_time_the_last_result_and_the_problem() {
        let new = ScheduleView {
            schedule: "shop/backup".into(),
            expression: "0 3 * * *".into(),
            timezone: "UTC".into(),
            next: vec!["2026-01-02T03:00:00Z".into(), "2026-01-03T03:00:00Z".into()],
            ..ScheduleView::default()
        };
        let paused = ScheduleView {
            paused: true,
            last: Some(RunView { state: "missed".into(), ..RunView::default() }),
            problem: Some(Fault::new(ErrorCode::RunMissed, "node-2 is down")),
            ..new.clone()
        };
        let stopped = ScheduleView { next: Vec::new(), ..new.clone() };
        assert_eq!(
            table(&Globals::plain(), &[new, paused, stopped]),
            "\
SCHEDULE     EXPRESSION  TIMEZONE  NEXT                  LAST    PROBLEM
shop/backup  0 3 * * *   UTC       2026-01-02T03:00:00Z  -       -
shop/backup  0 3 * * *   UTC       PAUSED                MISSED  run_missed: node-2 is down
shop/backup  0 3 * * *   UTC       STOPPED               -       -
"
        );
    }

    #[test]
    fn a_pause_ends_no_run_and_a_resumption_starts_no_stopped_service() {
        let stopped = ScheduleView {
            schedule: "shop/web/clean".into(),
            deployment: "shop".into(),
            service: "web".into(),
            ..ScheduleView::default()
        };
        let wanted = "shop/web/clean starts no run before `jaco start shop/web`";
        assert_eq!(caveat(&stopped).as_deref(), Some(wanted));
        assert_eq!(caveat(&ScheduleView { next: vec!["soon".into()], ..stopped.clone() }), None);
        let paused = |ended| {
            let last = Some(RunView { run: "shop-web.run7".into(), ended, ..RunView::default() });
            caveat(&ScheduleView { paused: true, last, ..stopped.clone() })
        };
        assert!(paused(false).unwrap().ends_with("jaco job cancel shop-web.run7"));
        assert_eq!(paused(true), None);
    }
}
