//! Compares the output that a page shows with the real one.
//!
//! Each line of the page must match a whole line of the output, in order. `…` stands for any text.
//! Runs of spaces may differ, and so may numbers, IDs, times, sizes and the numbers of nodes.

use std::sync::LazyLock;

use regex_lite::{Captures, Regex};

const ELLIPSIS: char = '…';

static WORD: LazyLock<Regex> = LazyLock::new(|| regex("[0-9A-Za-z]+"));

/// Matches values of several words, such as an address, a date, or a size with its unit.
static COMPOUND: LazyLock<Regex> = LazyLock::new(|| regex(r"#(?:[ .:-]#| (?:[kKMGT]i?)?B\b)+"));

fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("the pattern is valid")
}

/// Returns the first expected line that the output lacks.
pub(crate) fn first_missing<'a>(expected: &'a [String], output: &str) -> Option<&'a str> {
    let mut lines = output.lines().map(without_values);
    expected.iter().map(String::as_str).find(|line| {
        let pattern = without_values(line);
        // An ellipsis on a line of its own stands for no line too.
        let is_gap = pattern.chars().all(|letter| letter == ELLIPSIS);
        !is_gap && !lines.any(|line| is_match(&pattern, &line))
    })
}

/// Returns true if the page shows that the command fails.
pub(crate) fn shows_failure(expected: &[String]) -> bool {
    expected.iter().any(|line| line.contains("Error:"))
}

/// Replaces each value that differs between runs by `#`, and each run of spaces by one.
fn without_values(line: &str) -> String {
    let line = line.split_whitespace().collect::<Vec<_>>().join(" ");
    let line = WORD.replace_all(&line, |word: &Captures<'_>| {
        if is_value(&word[0]) { "#".to_owned() } else { word[0].to_owned() }
    });
    COMPOUND.replace_all(&line, "#").into_owned()
}

fn is_value(word: &str) -> bool {
    let is_id = word.len() >= 7 && word.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_id || word.bytes().any(|byte| byte.is_ascii_digit())
}

fn is_match(pattern: &str, line: &str) -> bool {
    let parts = pattern.split(ELLIPSIS).map(|part| regex_lite::escape(part.trim()));
    regex(&format!("^{}$", parts.collect::<Vec<_>>().join(".*"))).is_match(line)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn missing(expected: &str, output: &str) -> Option<String> {
        let expected: Vec<String> = expected.lines().map(str::to_owned).collect();
        first_missing(&expected, output).map(str::to_owned)
    }

    #[test]
    fn values_and_spaces_may_differ() {
        for (expected, output) in [
            ("web-0  RUNNING  node-3  5s", "web-1 RUNNING node-1 1m 3s"),
            ("backup 3f2a9c1d of 1.2 MiB", "backup abcdefab of 900 B"),
            ("at 2026-01-02T03:04:05Z on 10.0.0.1:7001", "at 2027-11-12 13:14 on 10.213.4.2:7001"),
        ] {
            assert_eq!(missing(expected, output), None);
        }
    }

    #[test]
    fn words_and_whole_lines_must_match() {
        for output in ["web-0 FAILED", "db-0 RUNNING", "web-0 RUNNING badly", "web RUNNING", ""] {
            assert!(missing("web-0 RUNNING", output).is_some(), "{output}");
        }
    }

    #[test]
    fn an_ellipsis_stands_for_any_text() {
        assert_eq!(missing("…\ntoken: JACOT-… (once)\n…", "token: JACOT-a_b (once)"), None);
        assert_eq!(missing("… GET / …", "[web] GET / HTTP"), None);
        assert!(missing("… GET / …", "[web] PUT / HTTP").is_some());
    }

    #[test]
    fn lines_appear_in_order_and_as_often_as_shown() {
        assert_eq!(missing("one\nthree", "one\ntwo\nthree"), None);
        assert_eq!(missing("two\none", "one\ntwo").as_deref(), Some("one"));
        assert_eq!(missing("web-0\nweb-1", "web-0").as_deref(), Some("web-1"));
    }
}
