//! Checks that the files which users save are read by `jaco_text`.
//!
//! `read_to_string` keeps a byte order mark and refuses UTF-16, which Windows' tools write.

/// The code that is given the paths of users' files.
const CHECKED: [&str; 7] = [
    "actors/control/notify/",
    "actors/lib/https/",
    "actors/lib/targets/",
    "proto/config/",
    "src/cli/",
    "src/daemon/config",
    "src/release/",
];

/// The code that reads the files of the system or of JACO itself.
const EXEMPT: [&str; 3] =
    ["src/cli/commands_doc", "src/cli/build/later_builds.rs", "src/cli/project/notices.rs"];

/// Returns true if the rule applies to the file at this path below the root.
pub(super) fn applies_to(path: &str) -> bool {
    let is_below = |starts: &[&str]| starts.iter().any(|start| path.starts_with(start));
    let is_test = path.split(['/', '.']).any(|part| part == "tests");
    is_below(&CHECKED) && !is_below(&EXEMPT) && !is_test
}

/// Returns the violations in one file, each starting with `:LINE`.
pub(super) fn violations(text: &str) -> Vec<String> {
    let code = super::sources::without_tests(text);
    let calls = (1..).zip(code.lines()).filter(|(_, line)| line.contains("read_to_string("));
    calls.map(|(number, _)| format!(":{number}: read a user's file with jaco_text::read")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_literal_read_is_found_outside_tests() {
        let text =
            "\nfs::read_to_string(path);\n#[cfg(test)]\nmod tests {\nfs::read_to_string(path);";
        assert_eq!(violations(text), [":2: read a user's file with jaco_text::read"]);
        assert!(
            applies_to("src/cli/connect/access.rs")
                && !applies_to("src/cli/connect/access/tests.rs")
        );
    }
}
