//! The commands that take the roles and each database from one server to the other.
//!
//! A writer and a reader run as two commands with a named pipe between them. So each has its own exit code,
//! which is needed because `psql` succeeds on an input that is cut. And the writer has no children. In the
//! trial it shares the PID namespace of the running server, which would adopt those of a killed command,
//! take their end for a crash, and restart.
//!
//! Each database has its own `pg_dump --create`. `pg_dumpall` omits the owner, rights and settings of the
//! two that `initdb` creates, and its errors name no database. The writer is always the new image's
//! program, which knows both versions: the one of 13 would lose the right to create tables in `public`.

use super::commands::{Command, PIPE, query, shell};

/// The one database that every server has and that accepts connections.
pub const TEMPLATE: &str = "template1";
/// The other database of a new server. The old one may lack it.
pub const DEFAULT_DATABASE: &str = "postgres";

/// Removes the new server's [`TEMPLATE`], so that the dump can create it like any other database.
pub const DROP_TEMPLATE: &str =
    "ALTER DATABASE template1 IS_TEMPLATE false; DROP DATABASE template1;";
/// Does the same for the [`DEFAULT_DATABASE`].
pub const DROP_DEFAULT_DATABASE: &str = "DROP DATABASE postgres;";

/// Prints the statements for the owners and rights that the dump of a database omits.
pub const OMITTED: &str = concat!(include_str!("sql/objects.sql"), include_str!("sql/omitted.sql"));

/// Prints the statements that try a few rows of each table on the schema of a trial.
pub const SAMPLE: &str = include_str!("sql/sample.sql");

/// The part of a database that a dump has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Contents {
    /// The server is in use meanwhile.
    Schema,
    All,
}

/// Writes the roles, with their passwords, memberships and settings.
pub fn write_roles() -> Command {
    let script = r#"exec pg_dumpall -w -l "$1" --globals-only --quote-all-identifiers >"$2""#;
    shell(script, &[TEMPLATE, PIPE])
}

/// Reads the output of [`write_roles`], without the line that creates the `superuser`.
pub fn read_roles(superuser: &str) -> Command {
    let script = r#"creation=$1 pipe=$2; shift 2
        { while IFS= read -r line && [ "$line" != "$creation" ]; do printf '%s\n' "$line"; done; cat; } <"$pipe" |
        "$@" >/dev/null"#;
    let creation = format!("CREATE ROLE \"{}\";", superuser.replace('"', "\"\""));
    [shell(script, &[&creation, PIPE]), query(TEMPLATE)].concat()
}

/// Writes a database, with the statements that create it and connect to it.
pub fn write_database(database: &str, contents: Contents) -> Command {
    let script = r#"export PGDATABASE="$1"; pipe=$2; shift 2
        exec pg_dump -w --create --quote-all-identifiers "$@" >"$pipe""#;
    let options: &[&str] = match contents {
        Contents::Schema => &["--schema-only", "--lock-wait-timeout=60000"],
        Contents::All => &[],
    };
    shell(script, &[&[database, PIPE], options].concat())
}

/// Writes the values that the SQL of its input prints in a database.
pub fn write_query(database: &str) -> Command {
    [shell(r#"pipe=$1; shift; exec "$@" >"$pipe""#, &[PIPE]), query(database)].concat()
}

/// Runs the SQL from the pipe in a database, up to its first error.
pub fn read(database: &str) -> Command {
    [shell(r#"pipe=$1; shift; exec "$@" <"$pipe" >/dev/null"#, &[PIPE]), query(database)].concat()
}

/// Returns the advice for a reader that has failed with these errors.
pub fn remedy(errors: &str) -> &'static str {
    const REMEDIES: [(&str, &str); 4] = [
        (
            "pg_attver",
            "the old server is a security release of November 2026 or later, whose columns only \
             such a release can load; use the newest minor version as the new image",
        ),
        (
            "shared_preload_libraries",
            "add the library to `-c shared_preload_libraries=…` in the service's `command`",
        ),
        (
            "unrecognized configuration parameter",
            "the new version lacks that setting; remove it in the old server, with `RESET` in \
             `ALTER ROLE`, `ALTER DATABASE` or `ALTER FUNCTION`",
        ),
        (
            "does not exist",
            "a load has no search_path, so if a function names that without its schema, run \
             `ALTER FUNCTION … SET search_path = …` in the old server; if the new version lacks \
             it, drop what uses it",
        ),
    ];
    let error = errors.lines().find(|line| line.contains("ERROR:")).unwrap_or_default();
    let known = REMEDIES.iter().find(|(words, _)| error.contains(words));
    known.map_or(
        "JACO repairs no SQL; correct the cause in the old server, and apply again",
        |(_, remedy)| remedy,
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::upgrade::catalog;

    #[test]
    fn each_known_error_has_its_own_remedy() {
        for (error, words) in [
            ("unrecognized parameter \"pg_attver\"", "newest minor version"),
            ("vchord must be loaded via shared_preload_libraries.", "`command`"),
            ("unrecognized configuration parameter \"force_parallel_mode\"", "RESET"),
            ("relation \"rates\" does not exist, in public.totals", "SET search_path"),
            ("division by zero\nCONTEXT:  COPY t, line 1: \"does not exist\"", "repairs no SQL"),
        ] {
            assert!(remedy(&format!("psql:<stdin>:9: ERROR:  {error}")).contains(words), "{error}");
        }
    }

    /// The server converts the comments too, and rejects a character that its encoding lacks.
    #[test]
    fn the_queries_suit_a_database_of_any_encoding() {
        assert!(OMITTED.is_ascii() && SAMPLE.is_ascii() && catalog::QUERY.is_ascii());
    }
}
