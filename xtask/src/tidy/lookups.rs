//! Checks that the state machine calls none of the look-ups, which change without a feature level.

use std::path::Path;

use anyhow::Result;

use super::read;
use crate::workspace::source_files;

const STATE: &str = "actors/control/state/core/src";

pub(super) fn violations(root: &Path) -> Result<Vec<String>> {
    let state = root.join(STATE);
    let mut lookups = String::new();
    let mut callers = Vec::new();
    for path in source_files(&state, &["rs"])? {
        if !path.starts_with(state.join("lookups")) {
            callers.push(path);
        } else if !path.ends_with("accessors.rs") {
            // Accessors share their names with the methods of other types.
            lookups.push_str(&read(&path)?);
        }
    }
    let mut violations = Vec::new();
    for path in callers {
        let shown = path.strip_prefix(root).unwrap_or(&path).display();
        for name in called(&lookups, &read(&path)?) {
            violations.push(format!("{shown}: calls the look-up {name}; move that to rules/"));
        }
    }
    Ok(violations)
}

/// Returns the public functions of `lookups` that `caller` calls outside its tests.
fn called<'a>(lookups: &'a str, caller: &str) -> Vec<&'a str> {
    let code = caller.split("#[cfg(test)]").next().unwrap_or_default();
    let is_called = |name: &&str| {
        let is_in_name = |letter: char| letter.is_alphanumeric() || letter == '_';
        code.match_indices(&format!("{name}(")).any(|(at, _)| !code[..at].ends_with(is_in_name))
    };
    let signatures = lookups.lines().filter_map(|line| line.trim().strip_prefix("pub fn "));
    let names = signatures.filter_map(|signature| signature.split(['(', '<']).next());
    names.filter(is_called).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_call_of_the_whole_name_outside_tests_counts() {
        let lookups = "impl State {\n    pub fn pool_use<'a>(&self) {}\n}";
        assert_eq!(called(lookups, "tx.state.pool_use()"), ["pool_use"]);
        assert!(called(lookups, "check_pool_use(tx)").is_empty());
        assert!(called(lookups, "#[cfg(test)] state.pool_use()").is_empty());
    }
}
