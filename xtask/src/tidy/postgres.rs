//! Checks that only `proto/postgres` spells the files and variables of PostgreSQL.
//!
//! A new version may change any of them, and its review must find them all in one crate. A message or a
//! comment may still name one, so the rule is about literals without a space.

const CHECKED: [&str; 3] = ["actors/", "proto/", "src/"];

/// The crate itself, and the model of a server against which tests check it.
const EXEMPT: [&str; 2] = ["proto/postgres/", "actors/lib/wal/core/src/memory/"];

/// The parts of a literal that give it away.
const NAMES: [&str; 14] = [
    ".signal",
    "PGDATA",
    "PGSQL",
    "PG_",
    "POSTGRES_",
    "archive_status",
    "backup_label",
    "pg_control",
    "pg_replslot",
    "pg_tblspc",
    "pg_wal",
    "pgsql_tmp",
    "postgresql.",
    "postmaster",
];

/// Returns true if the rule applies to the file at this path below the root.
pub(super) fn applies_to(path: &str) -> bool {
    let is_below = |starts: &[&str]| starts.iter().any(|start| path.starts_with(start));
    is_below(&CHECKED) && !is_below(&EXEMPT) && !super::sources::is_test_file(path)
}

/// Returns the violations in one file, each starting with `:LINE`.
pub(super) fn violations(text: &str) -> Vec<String> {
    let mut found = Vec::new();
    for (number, line) in (1..).zip(super::sources::without_tests(text).lines()) {
        let mut literals = line.split('"').skip(1).step_by(2);
        if !line.trim_start().starts_with("//") && literals.any(is_name) {
            found.push(format!(":{number}: take this name of PostgreSQL from jaco_postgres"));
        }
    }
    found
}

fn is_name(literal: &str) -> bool {
    !literal.contains(' ') && NAMES.iter().any(|name| literal.contains(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_found_unless_it_is_in_prose_or_in_a_test() {
        for code in [r#"data.join("global/pg_control")"#, r#"name == b"PG_VERSION""#] {
            assert_eq!(violations(code).len(), 1, "{code}");
            assert!(violations(&format!("// {code}")).is_empty());
            assert!(violations(&format!("#[cfg(test)]\nmod tests {{\n{code}")).is_empty());
        }
        assert!(violations(r#"hint("keep `pg_wal` on a volume")"#).is_empty());
        assert!(
            applies_to("src/agent/wal_receiver/server.rs")
                && !applies_to("proto/postgres/src/files.rs")
        );
    }
}
