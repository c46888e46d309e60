//! The flags with which `logs` and `job logs` select lines, and the printing of those lines.

use crate::connect::client::Client;
use crate::connect::log_stream;
use crate::output::show_item;
use crate::time::{check_range, parse_time_flag};
use crate::{Failure, Globals, Outcome};
use jaco_endpoints::view::LogLine;
use jaco_endpoints::{LogHistory, LogsRequest};
use jaco_model::ErrorCode;
use regex_lite::Regex;

/// The flags as they were typed. Each of them also reads the logs of removed containers.
pub(crate) struct LogFlags<'a> {
    pub(crate) since: Option<&'a str>,
    pub(crate) until: Option<&'a str>,
    pub(crate) tail: Option<&'a str>,
    pub(crate) grep: Option<&'a str>,
}

impl LogFlags<'_> {
    /// Checks the flags, and returns a request without targets.
    pub(crate) fn request(&self, now: u64) -> Result<LogsRequest, Failure> {
        parse_grep(self.grep)?;
        let tail = match self.tail {
            None | Some("all") => None,
            Some(number) => Some(number.parse::<u64>().map_err(|_| {
                Failure::usage(format!("--tail: {number} is neither a number nor all"))
            })?),
        };
        let since = parse_time_flag("--since", self.since, now)?;
        let until = parse_time_flag("--until", self.until, now)?;
        check_range(since, until)?;
        let has_flag = [self.since, self.until, self.tail, self.grep].iter().any(Option::is_some);
        let history = has_flag.then(LogHistory::default);
        let grep = self.grep.map(str::to_owned);
        Ok(LogsRequest { since, until, tail, grep, history, ..LogsRequest::default() })
    }
}

/// Prints the lines of a request until its end or Ctrl-C.
pub(crate) fn print(
    globals: &Globals,
    client: &Client,
    request: LogsRequest,
    text: impl Fn(&LogLine) -> String,
) -> Outcome {
    // A daemon before 0.8 sends every line, as does one that has refused the pattern.
    let grep = parse_grep(request.grep.as_deref())?;
    let read = log_stream::read(globals, client, request, |line| {
        if grep.as_ref().is_none_or(|grep| grep.is_match(&line.line)) {
            show_item(globals, &line, || text(&line));
        }
    });
    client.until_interrupted(read).unwrap_or(Err(Failure::Silent(ErrorCode::Canceled.exit_code())))
}

fn parse_grep(pattern: Option<&str>) -> Result<Option<Regex>, Failure> {
    pattern.map(Regex::new).transpose().map_err(|error| Failure::usage(format!("--grep: {error}")))
}
