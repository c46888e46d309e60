//! Progress and warning messages on stderr.

/// Writes a line to stderr.
#[expect(clippy::print_stderr, reason = "tests and tasks have no log, only their terminal")]
pub(crate) fn report(line: &str) {
    eprintln!("{line}");
}
