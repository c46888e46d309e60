//! `jaco logs`: prints the container logs of replicas.

use crate::client::Client;
use crate::output::{eprint_line, show_item};
use crate::stream::for_each_item;
use crate::time::{now, parse_time_flag};
use crate::{Failure, Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::{GetLogs, LogsQuery};
use jaco_model::view::{LogItem, LogLine};
use regex_lite::Regex;

/// show the logs of replicas
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "logs")]
pub(crate) struct Logs {
    /// a deployment, deployment/service or replica
    #[argh(positional, arg_name = "TARGET")]
    target: String,
    /// keep streaming new lines, including those of new replicas
    #[argh(switch, short = 'f')]
    follow: bool,
    /// only lines since this time: a duration such as 5m, or RFC 3339
    #[argh(option)]
    since: Option<String>,
    /// only lines before this time: a duration such as 5m, or RFC 3339
    #[argh(option)]
    until: Option<String>,
    /// last lines of each replica: a number or all (default: all)
    #[argh(option, short = 'n', default = "String::from(\"all\")")]
    tail: String,
    /// only lines that match this regular expression
    #[argh(option)]
    grep: Option<String>,
    /// show the timestamp of each line
    #[argh(switch, short = 't')]
    timestamps: bool,
    /// read the previous container instead of the current one
    #[argh(switch, short = 'p')]
    previous: bool,
    /// omit the replica and host before each line
    #[argh(switch)]
    no_prefix: bool,
}

pub(crate) fn run(globals: &Globals, client: &Client, verb: Logs) -> Outcome {
    let grep = verb.grep.as_deref().map(Regex::new).transpose();
    let grep = grep.map_err(|error| Failure::usage(format!("--grep: {error}")))?;
    if verb.follow && verb.previous {
        return Err(Failure::usage("--previous cannot be combined with --follow"));
    }
    let query = query(&verb, now())?;
    let mut failed = false;
    for_each_item(client, GetLogs { query }, |item| match item {
        LogItem::Log(line) if grep.as_ref().is_none_or(|grep| grep.is_match(&line.line)) => {
            show_item(globals, &line, || text(&verb, &line));
        }
        LogItem::Log(_) => {}
        LogItem::Failed(body) => {
            failed = true;
            eprint_line(&format!("Error: {}", body.error));
        }
    })?;
    if failed { Err(Failure::Silent(1)) } else { Ok(()) }
}

fn query(verb: &Logs, now: u64) -> Result<LogsQuery, Failure> {
    let tail = match verb.tail.as_str() {
        "all" => None,
        number => Some(number.parse::<u64>().map_err(|_| {
            Failure::usage(format!("--tail: {number} is neither a number nor all"))
        })?),
    };
    Ok(LogsQuery {
        target: verb.target.clone(),
        follow: verb.follow,
        previous: verb.previous,
        since: parse_time_flag("--since", verb.since.as_deref(), now)?,
        until: parse_time_flag("--until", verb.until.as_deref(), now)?,
        tail,
    })
}

/// Formats a line as `[<replica>@<host>] <text>`.
fn text(verb: &Logs, line: &LogLine) -> String {
    let prefix = match verb.no_prefix {
        true => String::new(),
        false => format!("[{}@{}] ", line.replica, line.host),
    };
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
    fn an_error_in_the_stream_is_recognised() {
        let fault = r#"{"error":{"code":"docker_error","message":"x"}}"#;
        assert!(matches!(serde_json::from_str(fault).unwrap(), LogItem::Failed(_)));
    }

    #[test]
    fn a_tail_is_a_number_or_all() {
        assert!(query(&parse(&["shop", "--tail", "10"]), 0).is_ok());
        assert!(query(&parse(&["shop", "--tail", "ten"]), 0).is_err());
    }
}
