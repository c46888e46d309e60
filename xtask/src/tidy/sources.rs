//! Checks module headers, file length and forbidden constructs.

/// Longer files must give a reason in their header.
const LINES_GOOD: usize = 500;

const LINES_MAX: usize = 800;

/// The words that introduce that reason.
const REASON: &str = "Long because";

const UNTRACKED: &str = "a marker of unfinished work needs an issue number";

/// Forbidden constructs and their alternatives. The strings are split so that this file passes.
const FORBIDDEN: [(&str, &str); 5] = [
    (concat!("#[ig", "nore]"), "say what it needs, such as `= \"needs root\"`; CI still runs it"),
    (concat!("#[should", "_panic"), "assert the error instead"),
    (concat!("to", "do!("), "finish it"),
    (concat!("db", "g!("), "use tracing"),
    (concat!("#[al", "low("), "use #[expect(lint, reason = ..)]"),
];

/// Returns the violations in one file, each formatted to follow the file's path.
pub(super) fn violations(text: &str) -> Vec<String> {
    let mut violations = Vec::new();
    if !text.starts_with("//!") {
        violations.push(":1: starts without a //! module doc".to_owned());
    }
    let module_doc: String = text.lines().take_while(|line| line.starts_with("//!")).collect();
    violations.extend(excess_length(text, &module_doc));
    for (number, line) in (1..).zip(text.lines()) {
        let code = line.trim_start();
        if code.starts_with("//") {
            if has_untracked_marker(code) {
                violations.push(format!(":{number}: {UNTRACKED}"));
            }
            continue;
        }
        for (word, instead) in FORBIDDEN {
            if code.contains(word) {
                violations.push(format!(":{number}: {word}: {instead}"));
            }
        }
    }
    violations
}

/// Like [`violations`], for JavaScript, CSS and Python. Their linters forbid constructs.
pub(super) fn in_script(text: &str) -> Vec<String> {
    let mut violations = Vec::new();
    if !["//", "/*", r#"""""#].iter().any(|opening| text.starts_with(opening)) {
        violations.push(":1: starts without a comment that states its job".to_owned());
    }
    violations.extend(excess_length(text, text.split("\n\n").next().unwrap_or_default()));
    let marked = (1..).zip(text.lines()).filter(|(_, line)| has_untracked_marker(line));
    violations.extend(marked.map(|(number, _)| format!(":{number}: {UNTRACKED}")));
    violations
}

fn excess_length(text: &str, header: &str) -> Option<String> {
    let count = text.lines().count();
    if count > LINES_MAX {
        return Some(format!(": {count} lines, the limit is {LINES_MAX}"));
    }
    let is_unexplained = count > LINES_GOOD && !header.contains(REASON);
    is_unexplained.then(|| format!(": {count} lines without a `{REASON}` in the header"))
}

/// Returns true if a comment marks unfinished work without an issue number.
fn has_untracked_marker(comment: &str) -> bool {
    let tracked = concat!("TO", "DO(#");
    let marker = tracked.trim_end_matches("(#");
    let words = |text: &str| text.split(|c: char| !c.is_alphanumeric()).any(|word| word == marker);
    words(comment) && !comment.contains(tracked) || comment.contains(concat!("FIX", "ME"))
}

pub(super) fn is_test_file(path: &str) -> bool {
    path.split(['/', '.', '_']).any(|part| matches!(part, "test" | "tests"))
}

/// Returns the text of a file before its own module of tests.
pub(super) fn without_tests(text: &str) -> &str {
    text.split("#[cfg(test)]\nmod tests {").next().unwrap_or(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_starts_with_its_doc() {
        assert!(violations("//! Doc.\n\nfn main() {}\n").is_empty());
        assert_eq!(violations("fn main() {}\n").len(), 1);
    }

    #[test]
    fn long_files_need_a_reason_and_have_a_limit() {
        let body = "\n".repeat(LINES_GOOD);
        assert_eq!(violations(&format!("//! Doc.\n{body}")).len(), 1);
        assert!(violations(&format!("//! Doc. {REASON} of a table.\n{body}")).is_empty());
        let body = "\n".repeat(LINES_MAX);
        assert_eq!(violations(&format!("//! Doc. {REASON} of a table.\n{body}")).len(), 1);
    }

    #[test]
    fn scripts_have_a_header_a_limit_and_no_untracked_markers() {
        for header in ["// Job.", "/* Job. */", r#""""Job.""""#] {
            assert!(in_script(header).is_empty(), "{header}");
            assert_eq!(in_script(&format!("{header}{}", "\nx".repeat(LINES_GOOD))).len(), 1);
            assert_eq!(in_script(&format!("{header}\nx # {}", concat!("TO", "DO"))).len(), 1);
        }
        assert_eq!(in_script("import os\n").len(), 1);
    }

    #[test]
    fn every_forbidden_word_is_found_with_its_line() {
        for (word, _) in FORBIDDEN {
            let found = violations(&format!("//! Doc.\n    {word}\n"));
            assert!(found.len() == 1 && found[0].starts_with(":2: "), "{found:?}");
            assert!(violations(&format!("//! Doc.\n// not {word}\n")).is_empty());
        }
    }

    #[test]
    fn what_is_put_off_needs_an_issue() {
        let marker = concat!("TO", "DO");
        assert_eq!(violations(&format!("//! Doc.\n// {marker}: later\n")).len(), 1);
        assert!(violations(&format!("//! Doc.\n// {marker}(#12): later\n")).is_empty());
    }
}
