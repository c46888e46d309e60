//! Checks that product code reads the details of a fault through the accessors of `proto/model`.

const CHECKED: [&str; 3] = ["actors/", "proto/", "src/"];

/// The accessors themselves, and the code that lays out all details for people.
const EXEMPT: [&str; 2] = ["proto/model/", "src/cli/failure/text.rs"];

/// The ways to read from the field `details` by key.
const LOOKUPS: [&str; 5] = [".get(", ".get_mut(", ".contains_key(", ".remove(", "["];

/// The keys of advice, which is only shown.
const ADVICE: [&str; 2] = ["\"hint\"", "\"next\""];

/// Returns true if the rule applies to the file at this path below the root.
pub(super) fn applies_to(path: &str) -> bool {
    let is_below = |starts: &[&str]| starts.iter().any(|start| path.starts_with(start));
    is_below(&CHECKED) && !is_below(&EXEMPT) && !super::sources::is_test_file(path)
}

/// Returns the violations in one file, each starting with `:LINE`.
pub(super) fn violations(text: &str) -> Vec<String> {
    let code = super::sources::without_tests(text);
    let mut found = Vec::new();
    for (start, _) in code.match_indices(".detail") {
        let (before, rest) = code.split_at(start);
        let Some(key) = from_key(rest) else { continue };
        let is_advice = ADVICE.iter().any(|advice| key.trim_start().starts_with(advice));
        // The row of a view has details too, and is no fault.
        if !is_advice && !key.starts_with(')') && !before.ends_with("row") {
            let number = before.matches('\n').count() + 1;
            found.push(format!(":{number}: read a detail with an accessor of jaco_model::error"));
        }
    }
    found
}

/// Returns the code from the key on, if `code` begins with a lookup.
fn from_key(code: &str) -> Option<&str> {
    let Some(rest) = code.strip_prefix(".details") else { return code.strip_prefix(".detail(") };
    LOOKUPS.iter().find_map(|lookup| rest.trim_start().strip_prefix(lookup))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lookup_by_key_is_found_unless_it_is_for_advice_or_in_a_test() {
        for code in ["fault.detail(\"by\")", "fault.details\n.get(KEY)", "fault.details[KEY]"] {
            assert_eq!(violations(code).len(), 1, "{code}");
            assert!(violations(&format!("#[cfg(test)]\nmod tests {{{code}")).is_empty());
        }
        assert!(violations("fault.detail(\"hint\"); fault.details.clone()").is_empty());
        assert!(applies_to("src/cli/project/upload.rs") && !applies_to("proto/model/src/exit.rs"));
    }
}
