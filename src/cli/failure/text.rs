//! The text of an error: what has failed and why, where, what runs now, and what to do.

use crate::output::wrap_message;
use crate::wait::failed_revision::short_log_tail;
use jaco_endpoints::view::ErrorBody;
use jaco_model::Fault;
use jaco_model::entity::DataChoice;

/// The details that explain and locate an error. All that are not listed here or below follow them.
const FIRST: [&str; 5] = ["reason", "cause", "instance", "replica", "host"];

/// The evidence, the present state and the advice. They come last, next to the prompt.
const LAST: [&str; 8] =
    ["output", "log_tail", "now", "replaced", "suggestion", "hint", "next", "cancel"];

/// The details that only programs need, because the message has their meaning.
const FOR_PROGRAMS: [&str; 15] = [
    "needs",
    DataChoice::DETAIL,
    "line",
    "column",
    "field",
    "failed_revision",
    "oom_killed",
    "memory_limit",
    "signal",
    "interrupted",
    "container_paused",
    "unclean_stop",
    "restart_count",
    "max_attempts",
    "suggested_in",
];

/// Formats each error as `Error: <code>: <message>`, followed by the details that add to the
/// message. `columns` is the width of the terminal, if there is one.
pub(super) fn of(body: &ErrorBody, columns: Option<usize>) -> String {
    let faults =
        if body.errors.is_empty() { std::slice::from_ref(&body.error) } else { &body.errors };
    let texts: Vec<String> = faults.iter().map(|fault| fault_text(fault, columns)).collect();
    texts.join("\n")
}

fn fault_text(fault: &Fault, columns: Option<usize>) -> String {
    let fit = |line: String| match columns {
        Some(limit) if !line.contains('\n') => wrap_message(&line, limit),
        _ => line,
    };
    let mut details = Vec::from_iter(&fault.details);
    details.retain(|(key, value)| !is_redundant(fault, key, value));
    details.sort_by_key(|(key, _)| rank(key));
    let mut lines = vec![fit(format!("Error: {fault}"))];
    for (key, value) in details {
        lines.push(if key == "log_tail" {
            block(key, &short_log_tail(&fault.details))
        } else if value.contains('\n') {
            block(key, &Vec::from_iter(value.lines().map(str::to_owned)))
        } else {
            fit(format!("  {key}: {value}"))
        });
    }
    lines.join("\n")
}

fn block(key: &str, lines: &[String]) -> String {
    format!("  {key}:\n    {}", lines.join("\n    "))
}

fn rank(key: &str) -> usize {
    if let Some(position) = LAST.iter().position(|last| *last == key) {
        return FIRST.len() + 1 + position;
    }
    FIRST.iter().position(|first| *first == key).unwrap_or(FIRST.len())
}

fn is_redundant(fault: &Fault, key: &str, value: &str) -> bool {
    if value.is_empty() || FOR_PROGRAMS.contains(&key) {
        return true;
    }
    match key {
        // A small number is in many messages by chance.
        "exit_code" => fault.message.contains(&format!("code {value}")),
        // These words only repeat the message in the terms of programs.
        "reason" if matches!(value, "reach" | "missing") => true,
        "suggestion" if fault.is_suggested_in_hint() => true,
        "replica" if fault.instance().is_some() => true,
        "revision" | "next_attempt_at" if fault.detail("now").is_some() => true,
        _ => fault.message.contains(value),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_model::ErrorCode;

    #[test]
    fn details_that_the_message_contains_are_not_repeated() {
        let fault =
            Fault::new(ErrorCode::DeploymentNotFound, "there is no deployment named \"shp\"")
                .with("deployment", "shp")
                .with("suggestion", "shop");
        assert_eq!(
            fault_text(&fault, None),
            "Error: deployment_not_found: there is no deployment named \"shp\"\n  suggestion: shop"
        );
    }

    #[test]
    fn a_suggestion_and_a_reason_that_add_nothing_are_left_out() {
        let typo = Fault::new(ErrorCode::Usage, "unknown command")
            .with("suggestion", "apply")
            .suggested_in_hint()
            .with("hint", "did you mean `jaco apply`?");
        let expected = "Error: usage: unknown command\n  hint: did you mean `jaco apply`?";
        assert_eq!(fault_text(&typo, None), expected);
        let absent = Fault::new(ErrorCode::TargetMissing, "no directory").with("reason", "missing");
        assert_eq!(fault_text(&absent, None), "Error: target_missing: no directory");
    }

    #[test]
    fn a_terminal_gets_whole_words_and_commands() {
        let fault = Fault::new(ErrorCode::Usage, "the process ended with code 127")
            .with("hint", "to reload, run `jaco exec web kill -HUP 1` once")
            .with("next", "jaco volume restore shop/db --cancel")
            .with("log_tail", "one\ntwo");
        assert_eq!(
            fault_text(&fault, Some(34)),
            "\
Error: usage: the process ended
    with code 127
  log_tail:
    one
    two
  hint: to reload, run
    `jaco exec web kill -HUP 1`
    once
  next:
    jaco volume restore shop/db --cancel"
        );
    }

    #[test]
    fn the_cause_comes_first_and_the_next_step_last() {
        let log = Vec::from_iter((1..=50).map(|number| format!("line {number}")));
        let message = "web failed in revision 3: process ended with code 1";
        let mut fault = Fault::new(ErrorCode::RolledBack, message).with("log_tail", log.join("\n"));
        for (key, value) in [
            ("code", "container_exited"),
            ("exit_code", "1"),
            ("failed_revision", "3"),
            ("host", "node-1"),
            ("instance", "shop-web-0.g3"),
            ("next", "correct the cause and apply again"),
            ("now", "revision 2 runs again, as revision 4"),
            ("reason", "process ended with code 1"),
            ("replica", "shop-web-0"),
            ("revision", "4"),
            ("service", "web"),
        ] {
            fault = fault.with(key, value);
        }
        let wanted = format!(
            "\
Error: rolled_back: {message}
  instance: shop-web-0.g3
  host: node-1
  code: container_exited
  log_tail:
    (`jaco logs shop-web-0.g3` shows the earlier lines)
    {}
  now: revision 2 runs again, as revision 4
  next: correct the cause and apply again",
            log[40..].join("\n    ")
        );
        assert_eq!(fault_text(&fault, None), wanted);
    }
}
