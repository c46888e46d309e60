//! The flags with which `logs` and `job logs` select lines, and the printing of those lines.

use crate::connect::client::Client;
use crate::connect::log_search::{FoundLine, LogSearch, requested_context};
use crate::connect::log_stream;
use crate::output::show_item;
use crate::time::{check_range, parse_time_flag};
use crate::{Failure, Globals, Outcome};
use jaco_endpoints::view::LogLine;
use jaco_endpoints::{LineContext, LogHistory, LogsRequest};
use jaco_model::ErrorCode;
use regex_lite::Regex;

/// The flags as they were typed. Each of them also reads the logs of removed containers.
pub(crate) struct LogFlags<'a> {
    pub(crate) since: Option<&'a str>,
    pub(crate) until: Option<&'a str>,
    pub(crate) tail: Option<&'a str>,
    pub(crate) grep: Option<&'a str>,
    pub(crate) after_context: Option<&'a str>,
    pub(crate) before_context: Option<&'a str>,
    pub(crate) around: Option<&'a str>,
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
        let context = self.context()?;
        Ok(LogsRequest { since, until, tail, grep, context, history, ..LogsRequest::default() })
    }

    /// As with grep, `-A` and `-B` win over `-C`.
    fn context(&self) -> Result<Option<LineContext>, Failure> {
        let parse = |flag: &str, given: Option<&str>| {
            let Some(number) = given else { return Ok(None) };
            if self.grep.is_none() {
                let message =
                    format!("{flag} shows lines around a match, so it needs --grep PATTERN");
                return Err(Failure::usage(message));
            }
            let refusal = |_| Failure::usage(format!("{flag}: {number} is not a number of lines"));
            number.parse::<u64>().map(Some).map_err(refusal)
        };
        let around = parse("-C", self.around)?;
        let before = parse("-B", self.before_context)?.or(around);
        let after = parse("-A", self.after_context)?.or(around);
        if before.is_none() && after.is_none() {
            return Ok(None);
        }
        Ok(Some(LineContext { before: before.unwrap_or(0), after: after.unwrap_or(0) }))
    }
}

/// Prints the lines of a request until its end or Ctrl-C.
pub(crate) fn print(
    globals: &Globals,
    client: &Client,
    mut request: LogsRequest,
    text: impl Fn(&LogLine) -> String,
) -> Outcome {
    // A daemon that has refused the pattern sends every line.
    let grep = parse_grep(request.grep.as_deref())?;
    let with_context = grep.clone().zip(request.context);
    let mut search =
        with_context.map(|(grep, context)| LogSearch::new(grep, context, request.follow));
    request.context = request.context.map(requested_context);
    let mut group = 1;
    let mut show_found = |found: FoundLine| {
        let separator = if found.group == group { "" } else { "--\n" };
        group = found.group;
        show_item(globals, &found, || format!("{separator}{}", text(&found.line)));
    };
    let read = log_stream::read(globals, client, request, |log, line| match &mut search {
        Some(search) => search.push(log, line).into_iter().for_each(&mut show_found),
        None if grep.as_ref().is_none_or(|grep| grep.is_match(&line.line)) => {
            show_item(globals, &line, || text(&line));
        }
        None => {}
    });
    let outcome = client.until_interrupted(read);
    search.into_iter().flat_map(LogSearch::finish).for_each(show_found);
    outcome.unwrap_or(Err(Failure::Silent(ErrorCode::Canceled.exit_code())))
}

fn parse_grep(pattern: Option<&str>) -> Result<Option<Regex>, Failure> {
    pattern.map(Regex::new).transpose().map_err(|error| Failure::usage(format!("--grep: {error}")))
}
