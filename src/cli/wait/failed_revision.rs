//! Formats a failed revision, including the last log lines of the instance that failed.

use crate::Globals;
use crate::connect::client::Client;
use crate::output::{one_line, paragraphs};
use jaco_endpoints::view::{LogItem, LogLine};
use jaco_endpoints::{GetLogs, LogsQuery};
use jaco_model::exit::is_for_memory;
use std::collections::BTreeMap;
use std::time::Duration;

/// The number of lines in JSON and YAML.
const LOG_TAIL_LINES: u64 = 50;

/// The number of lines in text, where more would push the cause off the screen.
const LOG_LINES_SHOWN: usize = 10;

const LOG_TAIL_TIMEOUT: Duration = Duration::from_secs(3);

/// Adds `log_tail` to the failure details if the instance's node responds in time.
pub(crate) async fn add_log_tail(client: &Client, failure: &mut BTreeMap<String, String>) {
    if let Some(instance) = failure.get("instance").cloned() {
        add_log_tail_of(client, instance, failure).await;
    }
}

/// Like [`add_log_tail`], for the log of an instance or run.
pub(crate) async fn add_log_tail_of(
    client: &Client,
    target: String,
    failure: &mut BTreeMap<String, String>,
) {
    let query = LogsQuery { target, tail: Some(LOG_TAIL_LINES), ..Default::default() };
    let mut tail = Vec::new();
    let fetch = async {
        let mut lines = client.lines(GetLogs { query }).await.ok()?;
        while let Some(LogItem::Log(LogLine { line, .. })) = lines.next().await.ok()? {
            // Container output must not send escape sequences to the user's terminal.
            tail.push(line.replace(char::is_control, " "));
        }
        Some(())
    };
    // The logs are optional, so errors and timeouts are ignored.
    let _ = tokio::time::timeout(LOG_TAIL_TIMEOUT, fetch).await;
    if !tail.is_empty() {
        failure.insert("log_tail".to_owned(), tail.join("\n"));
    }
}

/// Returns the last lines of the detail `log_tail`, after a note if there are earlier ones.
pub(crate) fn short_log_tail(details: &BTreeMap<String, String>) -> Vec<String> {
    let lines = details.get("log_tail").into_iter().flat_map(|tail| tail.lines());
    let mut lines = Vec::from_iter(lines.filter(|line| !line.trim().is_empty()).map(str::to_owned));
    if lines.len() > LOG_LINES_SHOWN {
        let note = match details.get("instance") {
            Some(instance) => format!("(`jaco logs {instance}` shows the earlier lines)"),
            None => "(earlier lines are left out)".to_owned(),
        };
        let n_shown = repeated_lines(&lines).unwrap_or(LOG_LINES_SHOWN);
        lines.drain(..lines.len() - n_shown);
        lines.insert(0, note);
    }
    lines
}

/// Returns the length of the passage that the last lines only repeat, as those of a crash loop do.
fn repeated_lines(lines: &[String]) -> Option<usize> {
    (1..LOG_LINES_SHOWN).find(|&length| {
        let Some(start) = lines.len().checked_sub(LOG_LINES_SHOWN.max(2 * length)) else {
            return false;
        };
        let tail = &lines[start..];
        tail[length..] == tail[..tail.len() - length]
    })
}

/// Formats the failure details. Returns an empty string if there is no failure.
pub(crate) fn text(globals: &Globals, failure: &BTreeMap<String, String>) -> String {
    let parts = ["revision", "instance", "host", "code", "message"].map(|key| failure.get(key));
    let [Some(revision), Some(instance), Some(host), Some(code), Some(message)] = parts else {
        return String::new();
    };
    let tail: String = short_log_tail(failure).iter().map(|line| format!("  | {line}\n")).collect();
    let message = one_line(message);
    let remedy = if is_for_memory(failure) { failure.get("hint") } else { None };
    let remedy = remedy.map(|hint| format!("  hint: {hint}\n")).unwrap_or_default();
    let headline = format!("Revision {revision} failed: {instance} on {host}: {code}: {message}\n");
    paragraphs(globals, &headline) + &tail + &paragraphs(globals, &remedy)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_output_of_a_crash_loop_is_shown_once() {
        let log = "Traceback\n  in main\nKeyError\n".repeat(5);
        let details = BTreeMap::from([("log_tail".to_owned(), log)]);
        assert_eq!(short_log_tail(&details)[1..], ["Traceback", "  in main", "KeyError"]);
    }
}
