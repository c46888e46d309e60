//! `jaco logs`: prints the container logs of replicas.

use crate::connect::client::Client;
use crate::connect::log_stream;
use crate::output::show_item;
use crate::time::{now, parse_time_flag};
use crate::{Failure, Globals, Outcome, project};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::LogsRequest;
use jaco_endpoints::view::LogLine;
use jaco_model::{ErrorCode, WallMs};
use regex_lite::Regex;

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
    /// show only this many lines from the end of each replica's log (default: all)
    #[argh(option, short = 'n', arg_name = "N", default = "String::from(\"all\")")]
    tail: String,
    /// show only lines that match this regular expression
    #[argh(option, arg_name = "PATTERN")]
    grep: Option<String>,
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
    let grep = verb.grep.as_deref().map(Regex::new).transpose();
    let grep = grep.map_err(|error| Failure::usage(format!("--grep: {error}")))?;
    let mut request = request(&verb, now())?;
    for given in &verb.targets {
        request.targets.push(project::target(globals, client, Some(given))?);
    }
    if request.targets.is_empty() {
        request.targets.push(project::target(globals, client, None)?);
    }
    let read = log_stream::read(globals, client, request, |line| {
        if grep.as_ref().is_none_or(|grep| grep.is_match(&line.line)) {
            show_item(globals, &line, || text(&verb, &line));
        }
    });
    client.until_interrupted(read).unwrap_or(Err(Failure::Silent(ErrorCode::Canceled.exit_code())))
}

/// Checks the flags, and returns the request without its targets.
fn request(verb: &Logs, now: u64) -> Result<LogsRequest, Failure> {
    if verb.follow && verb.previous {
        return Err(Failure::usage("--previous cannot be combined with --follow"));
    }
    let tail = match verb.tail.as_str() {
        "all" => None,
        number => Some(number.parse::<u64>().map_err(|_| {
            Failure::usage(format!("--tail: {number} is neither a number nor all"))
        })?),
    };
    let since = parse_time_flag("--since", verb.since.as_deref(), now)?;
    let until = parse_time_flag("--until", verb.until.as_deref(), now)?;
    if let (Some(since), Some(until)) = (since, until)
        && since > until
    {
        let since = WallMs(since);
        let until = WallMs(until);
        let message = format!("--since ({since}) is later than --until ({until})");
        return Err(Failure::usage(message));
    }
    Ok(LogsRequest {
        follow: verb.follow,
        previous: verb.previous,
        since,
        until,
        tail,
        ..LogsRequest::default()
    })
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
    fn since_is_not_later_than_until() {
        assert!(request(&parse(&["--since", "5s", "--until", "1s"]), 9_000).is_ok());
        assert!(request(&parse(&["--since", "1s", "--until", "5s"]), 9_000).is_err());
    }
}
