//! Progress and warning messages on stderr.

/// Writes a line to stderr.
pub(crate) fn report(line: &str) {
    eprintln!("{line}");
}
