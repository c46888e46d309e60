//! `jaco job`: lists runs, shows their logs and cancels them.

use crate::connect::client::Client;
use crate::connect::log_flags::{self, LogFlags};
use crate::output::{Table, notice, one_line, short_time, show, state};
use crate::time::{format_span, now};
use crate::wait::progress::parse_timeout;
use crate::wait::runs;
use crate::{Failure, Globals, Outcome, project};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{RunState, RunTrigger, RunView};
use jaco_endpoints::{CancelRun, GetRun, ListRuns, LogsRequest, RunsQuery};
use jaco_model::{ErrorCode, Fault};

/// list the runs of jobs, read their logs, and cancel them
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "job")]
pub(crate) struct Job {
    #[argh(subcommand)]
    verb: Verb,
}

#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand)]
enum Verb {
    Ls(Ls),
    Logs(Logs),
    Cancel(Cancel),
}

/// list the runs of jobs and one-off commands
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "ls")]
struct Ls {
    /// a deployment, a service, or SERVICE/NAME for one of a service's schedules (default:
    /// everything)
    #[argh(positional, arg_name = "TARGET")]
    target: Option<String>,
}

/// show the log of a run
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "logs")]
struct Logs {
    /// the id of a run; or a service or SERVICE/NAME, for its latest run that has started
    #[argh(positional, arg_name = "RUN")]
    run: String,
    /// keep printing new lines until the run ends
    #[argh(switch, short = 'f')]
    follow: bool,
    /// show only lines since this time: an age such as 5m, a date or time (UTC by default), or Unix
    /// seconds
    #[argh(option, arg_name = "TIME")]
    since: Option<String>,
    /// show only lines before this time, written as for --since
    #[argh(option, arg_name = "TIME")]
    until: Option<String>,
    /// show only this many lines from the end, or `all`
    #[argh(option, short = 'n', arg_name = "N")]
    tail: Option<String>,
    /// show only lines that match this regular expression
    #[argh(option, arg_name = "PATTERN")]
    grep: Option<String>,
    /// with --grep, also show this many lines after each match
    #[argh(option, short = 'A', arg_name = "N")]
    after_context: Option<String>,
    /// with --grep, also show this many lines before each match
    #[argh(option, short = 'B', arg_name = "N")]
    before_context: Option<String>,
    /// with --grep, also show this many lines before and after each match
    #[argh(option, short = 'C', arg_name = "N")]
    around: Option<String>,
    /// show the timestamp of each line
    #[argh(switch, short = 't')]
    timestamps: bool,
}

/// stop a run
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "cancel")]
struct Cancel {
    /// the id of a run, as `jaco job ls` shows it
    #[argh(positional, arg_name = "RUN")]
    run: String,
    /// do not wait for the run to end
    #[argh(switch, short = 'd')]
    detach: bool,
    /// stop waiting after this time; 0 waits forever (default: 10m)
    #[argh(option, arg_name = "DURATION", default = "String::from(\"10m\")")]
    timeout: String,
}

pub(crate) fn run(globals: &Globals, client: &Client, verb: Job) -> Outcome {
    match verb.verb {
        Verb::Ls(Ls { target }) => list(globals, client, target.as_deref()),
        Verb::Logs(verb) => logs(globals, client, &verb),
        Verb::Cancel(verb) => cancel(globals, client, &verb),
    }
}

/// Selects a deployment or service. Without a target it selects all, unless a flag names a project.
pub(crate) fn query(
    globals: &Globals,
    client: &Client,
    given: Option<&str>,
) -> Result<RunsQuery, Failure> {
    let target = project::filter(globals, client, given)?;
    let mut parts = target.iter().flat_map(|target| target.splitn(2, '/')).map(str::to_owned);
    Ok(RunsQuery { deployment: parts.next(), service: parts.next() })
}

/// Returns the runs of a deployment, a service, or an entry of `cron` as `cron run` names it.
fn select(
    globals: &Globals,
    client: &Client,
    given: Option<&str>,
) -> Result<Vec<RunView>, Failure> {
    if !given.is_some_and(|given| given.contains('/')) {
        return client.call(ListRuns { query: query(globals, client, given)? });
    }
    let (deployment, wanted) = super::cron::resolve(globals, client, given)?;
    let query = RunsQuery { deployment: Some(deployment), service: wanted.service };
    let mut runs = client.call(ListRuns { query })?;
    runs.retain(|run| wanted.name.is_none() || entry_name(run) == wanted.name.as_deref());
    Ok(runs)
}

fn entry_name(run: &RunView) -> Option<&str> {
    run.schedule.as_ref()?.split('/').nth(2)
}

pub(crate) fn list(globals: &Globals, client: &Client, target: Option<&str>) -> Outcome {
    let runs = select(globals, client, target)?;
    show(globals, &runs, || table(globals, &runs, now()));
    Ok(())
}

fn table(globals: &Globals, runs: &[RunView], now: u64) -> String {
    let duration = |run: &RunView| {
        let until = run.finished_at.as_deref();
        // The end of a lost run is unknown.
        if run.ended && until.is_none() {
            return None;
        }
        format_span(run.started_at.as_ref()?, until, now)
    };
    Table::of(runs)
        .column("RUN", |run| &run.run)
        .column("SERVICE", |run| {
            run.schedule.clone().unwrap_or_else(|| format!("{}/{}", run.deployment, run.service))
        })
        .column("STATE", |run| state(globals, &run.state))
        .optional("STARTED", |run| Some(short_time(globals, run.started_at.as_ref()?)))
        .optional("DURATION", duration)
        .optional("EXIT", |run| run.exit_code)
        .column("REVISION", |run| run.revision)
        .optional("HOST", |run| run.host.as_ref())
        .optional("REASON", |run| run.message.as_ref())
        .spare(&["REVISION", "SERVICE", "HOST", "DURATION"])
        .fit(globals.width())
}

fn logs(globals: &Globals, client: &Client, verb: &Logs) -> Outcome {
    let word = &verb.run;
    let request = log_request(verb, word)?;
    if runs::is_id(word) {
        return match client.call(GetRun { id: word.clone() }) {
            // A node may keep the log of a run that the cluster no longer lists.
            Err(failure) if failure.is(ErrorCode::NotFound) && request.history.is_some() => {
                print_lines(globals, client, verb, request)
            }
            run => print_log(globals, client, verb, run?),
        };
    }
    let mut runs = select(globals, client, Some(word))?;
    let Some(run) = latest(&runs).cloned() else {
        let fault = Fault::new(ErrorCode::NotFound, format!("no run of {word} has started"));
        return Err(fault.with("hint", format!("jaco job ls {word}")).into());
    };
    if let Some(choice) = describe_choice(&run, &runs, word) {
        notice(globals, &choice);
    }
    let is_one_off = run.trigger == RunTrigger::Command;
    let outcome = print_log(globals, client, verb, run);
    if !is_one_off || !outcome.as_ref().is_err_and(is_denied) {
        return outcome;
    }
    runs.retain(|run| run.trigger != RunTrigger::Command);
    let Some(run) = latest(&runs).cloned() else { return outcome };
    notice(globals, &format!("This token may not read one-off runs; showing {}.", run.run));
    print_log(globals, client, verb, run)
}

/// Returns the notice that `shown` is not the only run of the target `word`.
fn describe_choice(shown: &RunView, runs: &[RunView], word: &str) -> Option<String> {
    if runs.len() < 2 {
        return None;
    }
    let host = shown.host.as_ref().map(|host| format!(" on {host}")).unwrap_or_default();
    let count = runs.len();
    Some(format!(
        "Showing {}{host}, one of {count} runs; `jaco job ls {word}` lists them.",
        shown.run
    ))
}

fn is_denied(failure: &Failure) -> bool {
    failure.is(ErrorCode::Forbidden) || failure.is(ErrorCode::PrivilegedRequired)
}

fn print_log(globals: &Globals, client: &Client, verb: &Logs, run: RunView) -> Outcome {
    if run.ended && run.instance.is_none() {
        let reason = run.message.map(|message| format!(": {message}")).unwrap_or_default();
        let message = format!("run {} has no log, because it never started{reason}", run.run);
        return Err(Fault::new(ErrorCode::NotFound, message).into());
    }
    if run.started_at.is_none()
        && let Some(reason) = &run.message
    {
        notice(globals, &format!("{} has not started: {}", run.run, one_line(reason)));
    }
    let follow = verb.follow && !run.ended;
    print_lines(globals, client, verb, LogsRequest { follow, ..log_request(verb, &run.run)? })
}

fn log_request(verb: &Logs, run: &str) -> Result<LogsRequest, Failure> {
    let flags = LogFlags {
        since: verb.since.as_deref(),
        until: verb.until.as_deref(),
        tail: verb.tail.as_deref(),
        grep: verb.grep.as_deref(),
        after_context: verb.after_context.as_deref(),
        before_context: verb.before_context.as_deref(),
        around: verb.around.as_deref(),
    };
    Ok(LogsRequest { targets: vec![run.to_owned()], ..flags.request(now())? })
}

fn print_lines(globals: &Globals, client: &Client, verb: &Logs, request: LogsRequest) -> Outcome {
    log_flags::print(globals, client, request, |line| {
        let ts = if verb.timestamps { format!("{} ", line.ts) } else { String::new() };
        format!("{ts}{}\n", line.line)
    })
}

/// Returns the last run that has started, or else the last one that could not.
fn latest(runs: &[RunView]) -> Option<&RunView> {
    let started = runs.iter().rfind(|run| run.started_at.is_some());
    started.or_else(|| runs.iter().rfind(|run| run.ended))
}

fn cancel(globals: &Globals, client: &Client, verb: &Cancel) -> Outcome {
    let limit = parse_timeout(&verb.timeout)?;
    let mut run = client.call(CancelRun { id: verb.run.clone() })?;
    if !verb.detach {
        runs::await_end(client, &mut run, limit)?;
    }
    show(globals, &run, || cancellation(&run));
    if run.state == RunState::Unknown {
        let host = run.host.as_deref().unwrap_or("its node");
        notice(globals, &format!("warning: {} may still run on {host}", run.run));
    }
    Ok(())
}

/// Returns the result of `job cancel`.
fn cancellation(run: &RunView) -> String {
    let id = &run.run;
    if !run.ended {
        format!("Canceling {id}\n")
    } else if run.code.as_deref() == Some(ErrorCode::RunCanceled.as_str()) {
        format!("Canceled {id}\n")
    } else {
        format!("{id} has ended as {}\n", run.state)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_lasts_until_its_end_or_now() {
        let run = |number: u8, state: &str, started_at: Option<&str>| RunView {
            run: format!("shop-db.run{number}"),
            deployment: "shop".into(),
            service: "db".into(),
            state: state.into(),
            ended: state != "running",
            started_at: started_at.map(Into::into),
            revision: 2,
            host: started_at.map(|_| "a".into()),
            ..RunView::default()
        };
        let start = Some("1970-01-01T00:00:10Z");
        let finished_at = Some("1970-01-01T00:00:18Z".into());
        let runs = [
            RunView { finished_at, exit_code: Some(3), ..run(1, "failed", start) },
            RunView { message: Some("node-2 is down".into()), ..run(2, "missed", None) },
            run(3, "unknown", start),
            RunView { schedule: Some("shop/db/tidy".into()), ..run(4, "running", start) },
        ];
        assert_eq!(runs.each_ref().map(entry_name), [None, None, None, Some("tidy")]);
        assert_eq!(latest(&runs[..2]), Some(&runs[0]));
        assert_eq!(latest(&runs[1..2]), Some(&runs[1]));
        assert_eq!(describe_choice(&runs[0], &runs[..1], "db"), None);
        assert_eq!(
            describe_choice(&runs[3], &runs, "db").unwrap(),
            "Showing shop-db.run4 on a, one of 4 runs; `jaco job ls db` lists them."
        );
        assert_eq!(
            table(&Globals::plain(), &runs, 100_000),
            "\
RUN           SERVICE       STATE    STARTED               DURATION  EXIT  REVISION  HOST  REASON
shop-db.run1  shop/db       FAILED   1970-01-01T00:00:10Z  8s        3     2         a     -
shop-db.run2  shop/db       MISSED   -                     -         -     2         -     node-2 is down
shop-db.run3  shop/db       UNKNOWN  1970-01-01T00:00:10Z  -         -     2         a     -
shop-db.run4  shop/db/tidy  RUNNING  1970-01-01T00:00:10Z  1m30s     -     2         a     -
"
        );
    }

    #[test]
    fn a_run_is_canceled_only_once_it_has_ended() {
        let code = Some("run_canceled".to_owned());
        let stopping = RunView { run: "a-b.run7".into(), code, ..RunView::default() };
        assert_eq!(cancellation(&stopping), "Canceling a-b.run7\n");
        let stopped = RunView { ended: true, ..stopping };
        assert_eq!(cancellation(&stopped), "Canceled a-b.run7\n");
        let finished = RunView { state: "succeeded".into(), code: None, ..stopped };
        assert_eq!(cancellation(&finished), "a-b.run7 has ended as succeeded\n");
    }
}
