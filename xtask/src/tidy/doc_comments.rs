//! Checks that public types have doc comments and that none starts with a question word.

const QUESTION_WORDS: [&str; 9] =
    ["What", "Who", "Whom", "Whose", "How", "Where", "When", "Which", "Why"];

const PUBLIC_TYPES: [&str; 4] = ["pub struct ", "pub enum ", "pub trait ", "pub unsafe trait "];

/// Returns the violations in one file, each starting with `:LINE`.
pub(super) fn violations(text: &str) -> Vec<String> {
    let mut violations = Vec::new();
    let (mut has_doc, mut in_attribute) = (false, false);
    let mut previous = "";
    for (number, line) in (1..).zip(text.lines().map(str::trim)) {
        if let Some(word) = first_word(line, previous).filter(|word| QUESTION_WORDS.contains(word))
        {
            violations.push(format!(
                ":{number}: doc comment starts with `{word}`; start with a noun or verb"
            ));
        }
        previous = line;
        if line.starts_with("//") {
            has_doc |= line.starts_with("///");
        } else if line.starts_with("$(#[") {
            // A macro forwards its caller's attributes, which include the doc comment.
            has_doc = true;
        } else if in_attribute || line.starts_with("#[") {
            has_doc |= line.starts_with("#[doc =");
            in_attribute = !line.ends_with(']');
        } else {
            if !has_doc && PUBLIC_TYPES.iter().any(|prefix| line.starts_with(prefix)) {
                violations.push(format!(":{number}: public type without a doc comment"));
            }
            has_doc = false;
        }
    }
    violations
}

/// Returns the first word of `line` if it starts a doc comment or module header.
fn first_word<'a>(line: &'a str, previous: &str) -> Option<&'a str> {
    let mut markers = ["///", "//!"].into_iter().filter(|marker| !previous.starts_with(marker));
    let text = markers.find_map(|marker| line.strip_prefix(marker))?;
    text.trim_start().split(|c: char| !c.is_alphanumeric()).next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_word_must_not_be_a_question_word() {
        for word in QUESTION_WORDS {
            let found = violations(&format!("//! {word}.\n\n    /// {word} it is.\n"));
            assert!(found.len() == 2 && found[1].starts_with(":3: "), "{found:?}");
        }
        for text in ["/// Whole seconds.", "/// # Errors\n/// When it fails.", "/// `Why` output."]
        {
            assert!(violations(text).is_empty(), "{text}");
        }
    }

    #[test]
    fn public_types_need_a_doc_comment() {
        for text in [
            "/// A.\n#[derive(\n    Debug,\n)]\n// Note.\npub struct A;",
            "$(#[$doc])*\n#[derive(Debug)]\npub struct $name;",
            "pub(crate) struct A;\npub fn f() {}",
        ] {
            assert!(violations(text).is_empty(), "{text}");
        }
        for text in
            ["//! A.\npub trait A {}", "/// A.\npub struct A;\n#[derive(Debug)]\npub enum B {}"]
        {
            assert_eq!(violations(text).len(), 1, "{text}");
        }
    }
}
