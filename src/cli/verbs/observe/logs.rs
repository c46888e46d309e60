//! `jaco logs`: prints the container logs of replicas.

use crate::connect::client::Client;
use crate::connect::log_flags::{self, LogFlags};
use crate::time::now;
use crate::{Failure, Globals, Outcome, project};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::LogsRequest;
use jaco_endpoints::view::LogLine;

/// show the logs of services, from all nodes
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "logs")]
pub(crate) struct Logs {
    /// services, deployments or replicas (default: the project of this directory)
    #[argh(positional, arg_name = "TARGET")]
    targets: Vec<String>,
    /// keep printing new lines, also after restarts, updates and lost connections
    #[argh(switch, short = 'f')]
    follow: bool,
    /// show only lines since this time: an age such as 5m, a date or time (UTC by default), or Unix
    /// seconds
    #[argh(option, arg_name = "TIME")]
    since: Option<String>,
    /// show only lines before this time, written as for --since
    #[argh(option, arg_name = "TIME")]
    until: Option<String>,
    /// show only this many lines from the end of each replica's logs (default: all); with this
    /// flag, kept logs are read too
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
    /// show the log from before the last crash, restart or update
    #[argh(switch, short = 'p')]
    previous: bool,
    /// do not start each line with the replica and its node
    #[argh(switch)]
    no_prefix: bool,
}

pub(crate) fn run(globals: &Globals, client: &Client, verb: Logs) -> Outcome {
    let mut request = request(&verb, now())?;
    for given in &verb.targets {
        request.targets.push(project::target(globals, client, Some(given))?);
    }
    if request.targets.is_empty() {
        request.targets.push(project::target(globals, client, None)?);
    }
    log_flags::print(globals, client, request, |line| text(&verb, line))
}

/// Checks the flags, and returns the request without its targets.
fn request(verb: &Logs, now: u64) -> Result<LogsRequest, Failure> {
    if verb.follow && verb.previous {
        return Err(Failure::usage("--previous cannot be combined with --follow"));
    }
    let flags = LogFlags {
        since: verb.since.as_deref(),
        until: verb.until.as_deref(),
        tail: verb.tail.as_deref(),
        grep: verb.grep.as_deref(),
        after_context: verb.after_context.as_deref(),
        before_context: verb.before_context.as_deref(),
        around: verb.around.as_deref(),
    };
    Ok(LogsRequest { follow: verb.follow, previous: verb.previous, ..flags.request(now)? })
}

/// Formats a line as `[<replica>@<host>] <text>`.
fn text(verb: &Logs, line: &LogLine) -> String {
    let prefix =
        if verb.no_prefix { String::new() } else { format!("[{}@{}] ", line.replica, line.host) };
    let ts = if verb.timestamps { format!("{} ", line.ts) } else { String::new() };
    format!("{prefix}{ts}{}\n", line.line)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(args: &[&str]) -> Logs {
        Logs::from_args(&["logs"], args).unwrap()
    }

    #[test]
    fn lines_carry_their_replica_and_host() {
        let line = LogLine {
            ts: "2026-01-02T03:04:05.678Z".into(),
            replica: "shop-web-0".into(),
            host: "node-1".into(),
            stream: "stdout".into(),
            line: "hello".into(),
        };
        for (args, expected) in [
            (&["shop"][..], "[shop-web-0@node-1] hello\n"),
            (&["shop", "--timestamps"], "[shop-web-0@node-1] 2026-01-02T03:04:05.678Z hello\n"),
            (&["shop", "--no-prefix"], "hello\n"),
        ] {
            assert_eq!(text(&parse(args), &line), expected);
        }
    }

    #[test]
    fn a_tail_is_a_number_or_all() {
        assert!(request(&parse(&["shop", "--tail", "10"]), 0).is_ok());
        assert!(request(&parse(&["shop", "--tail", "ten"]), 0).is_err());
    }

    #[test]
    fn only_a_flag_that_selects_lines_asks_for_the_history() {
        let has_history = |args: &[&str]| request(&parse(args), 9_000).unwrap().history.is_some();
        for args in
            [["--since", "1s"], ["--until", "1s"], ["-n", "5"], ["-n", "all"], ["--grep", "a"]]
        {
            assert!(has_history(&args), "{args:?}");
        }
        assert!(!has_history(&["-f", "-t"]) && !has_history(&["--previous"]));
    }

    #[test]
    fn a_context_is_a_number_of_lines_around_a_pattern() {
        let context = |args: &[&str]| {
            let context = request(&parse(args), 0).map(|request| request.context).ok()?;
            Some(context.map(|context| (context.before, context.after)))
        };
        assert_eq!(context(&["--grep", "a"]), Some(None));
        assert_eq!(context(&["--grep", "a", "-B", "0"]), Some(Some((0, 0))));
        assert_eq!(context(&["--grep", "a", "-A", "1", "-C", "2"]), Some(Some((2, 1))));
        assert_eq!(context(&["--grep", "a", "-A", "-1"]), None);
        assert_eq!(context(&["-C", "2"]), None);
    }

    #[test]
    fn since_is_not_later_than_until() {
        assert!(request(&parse(&["--since", "5s", "--until", "1s"]), 9_000).is_ok());
        assert!(request(&parse(&["--since", "1s", "--until", "5s"]), 9_000).is_err());
    }
}
