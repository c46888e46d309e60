//! Finds the forms of compressed code that `docs/style.md` rules out and no lint covers.

/// This file, whose tests quote the forms.
const EXEMPT: &str = "xtask/src/tidy/plain.rs";

/// Returns true if the rule applies to the file at this path below the root.
pub(super) fn applies_to(path: &str) -> bool {
    path != EXEMPT
}

/// Returns the violations in one file, each starting with `:LINE`.
pub(super) fn violations(text: &str) -> Vec<String> {
    let mut violations = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        if let Some(advice) = advice(line.trim_start()) {
            violations.push(format!(":{number}: {advice}"));
        }
    }
    violations
}

fn advice(code: &str) -> Option<&'static str> {
    if code.starts_with("//") {
        return None;
    }
    if has_parameter_named_it(code) {
        return Some("a closure's parameter is `it`: name the value after what it is");
    }
    if code.contains(".filter(|_|") {
        return Some("a filter that ignores its value: write the condition as an `if`");
    }
    if code.starts_with("true =>") {
        return Some("a `match` on a bool: write the condition as an `if`");
    }
    None
}

/// Parameters stand between two bars. Unlike operands, they have no space next to either.
fn has_parameter_named_it(code: &str) -> bool {
    let parts: Vec<&str> = code.split('|').collect();
    let between_bars = parts.get(1..parts.len() - 1).unwrap_or_default();
    let is_pattern = |part: &&&str| part.trim() == **part && !part.contains(['.', '"']);
    let mut words = between_bars.iter().filter(is_pattern).flat_map(|pattern| {
        pattern.split(|letter: char| !letter.is_alphanumeric() && letter != '_')
    });
    words.any(|word| word == "it")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_form_is_found_with_its_line() {
        for code in [
            "nodes.iter().map(|it| it.name)",
            "nodes.iter().any(|(_, it)| it.is_up || it.is_new)",
            "let name = |it: &Node| it.name;",
            "node.filter(|_| is_leader)",
            "    true => start(),",
        ] {
            let found = violations(&format!("//! Doc.\n{code}\n"));
            assert!(found.len() == 1 && found[0].starts_with(":2: "), "{code}: {found:?}");
        }
    }

    #[test]
    fn plain_code_and_prose_pass() {
        for code in [
            "nodes.iter().map(|item| item.name)",
            "nodes.iter().filter(|(_, node)| node.is_up)",
            "(true, None) => start(),",
            r#"a.map(|node| format!("stop it")).or_else(|| b)"#,
            "// not |it|",
            "",
        ] {
            assert_eq!(violations(code), Vec::<String>::new(), "{code}");
        }
    }
}
