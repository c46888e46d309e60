//! Formats the checks for a terminal: the problems with their remedies, and a count of the rest.

use super::fit;
use crate::output::check::{Check, Grade};

/// Formats `checks` in their order. A check that has passed is shown only if it has a hint.
pub(super) fn text(checks: &[Check], width: Option<usize>) -> String {
    let mut text = String::new();
    for check in checks.iter().filter(|check| check.result != Grade::Ok || check.hint.is_some()) {
        text.push_str(&paragraph(check, width));
    }
    let passed = checks.iter().filter(|check| check.result == Grade::Ok).count();
    let total = checks.len();
    let count = if passed == total {
        format!("All {total} checks for faults have passed. `jaco doctor -v` lists them.")
    } else {
        format!("{passed} of {total} checks have passed. `jaco doctor -v` lists them all.")
    };
    text + &fit(&count, width)
}

fn paragraph(check: &Check, width: Option<usize>) -> String {
    let Check { id, host, message, hint, .. } = check;
    let label = match check.result {
        Grade::Fail => "Failed",
        Grade::Warn => "Warning",
        Grade::NotChecked => "Not checked",
        Grade::Ok => "Tip",
    };
    let place = if host.is_empty() { String::new() } else { format!(" on {host}") };
    let mut text = fit(&format!("{label}: {id}{place}: {message}"), width);
    if let Some(hint) = hint.as_ref().filter(|hint| !hint.is_empty()) {
        text.push_str(&fit(&format!("  {hint}"), width));
    }
    text + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn problems_are_spelled_out_and_no_word_is_broken() {
        let path = "/var/lib/a-directory-whose-name-is-longer-than-a-line";
        let checks = [
            Check::fail("disk", format!("1 MiB free for {path}"), "free some space").on_host("a"),
            Check::ok("leader", "a"),
        ];
        let expected = format!(
            "Failed: disk on a: 1 MiB free for\n    {path}\n  free some space\n\n\
             1 of 2 checks have passed.\n    `jaco doctor -v` lists them all.\n"
        );
        assert_eq!(text(&checks, Some(40)), expected);
    }
}
