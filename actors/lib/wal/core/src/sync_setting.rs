//! The lines of `postgresql.auto.conf` through which a WAL receiver makes commits wait (ADR 0099).
//!
//! The data has only an include of a file that ends with its container. `ALTER SYSTEM` replaces that
//! line by the included setting, with which a copy of the data would wait for ever.

use crate::settings::parse_line;
use jaco_model::InstanceId;
use jaco_postgres::files::FIRST_START_SETTINGS;

/// The application name of the streams for which commits wait.
pub const STANDBY_NAME: &str = "jaco";

/// The value of `synchronous_standby_names`. With `ANY`, each of two streams can release a commit.
pub const STANDBY_NAMES: &str = "ANY 1 (jaco)";

const FILE_PREFIX: &str = "/jaco-sync-";

/// Returns the path of the included file in an instance's container.
pub fn file_of(instance: &InstanceId) -> String {
    let hash = blake3::hash(instance.to_string().as_bytes()).to_hex();
    format!("/dev/shm{FILE_PREFIX}{}.conf", &hash[..16])
}

/// Returns the setting as `ALTER SYSTEM` writes it, without the end of the line.
pub fn line() -> String {
    format!("synchronous_standby_names = '{STANDBY_NAMES}'")
}

/// Returns true if the text has the setting itself.
pub fn is_copied_into(text: &[u8]) -> bool {
    lines(text).any(is_setting)
}

/// Returns the text with an include of `file`, and no other line of a WAL receiver. The include is
/// first, so that it overrides no line of the user.
///
/// The include for the first start goes too. The server has read it, and would log at each reload
/// that its file is missing.
pub fn with_include(text: &[u8], file: &str) -> Vec<u8> {
    let include = format!("include_if_exists = '{file}'\n");
    let others = lines(text)
        .filter(|line| !is_setting(line) && !is_include(line) && !is_for_first_start(line));
    include.bytes().chain(others.flatten().copied()).collect()
}

/// Returns `postgresql.auto.conf` without the lines of any WAL receiver, or `None` if it has none.
pub fn without_sync_setting(text: &[u8]) -> Option<Vec<u8>> {
    let others = lines(text).filter(|line| !is_setting(line) && !is_include(line));
    let kept = Vec::from_iter(others.flatten().copied());
    (kept != text).then_some(kept)
}

fn lines(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.split_inclusive(|byte| *byte == b'\n')
}

fn is_setting(line: &[u8]) -> bool {
    value_of(line, "synchronous_standby_names") == Some(STANDBY_NAMES)
}

fn is_include(line: &[u8]) -> bool {
    value_of(line, "include_if_exists").is_some_and(|path| path.contains(FILE_PREFIX))
}

fn is_for_first_start(line: &[u8]) -> bool {
    value_of(line, "include_if_exists") == Some(FIRST_START_SETTINGS)
}

fn value_of<'a>(line: &'a [u8], wanted: &str) -> Option<&'a str> {
    let (name, value) = parse_line(str::from_utf8(line).ok()?)?;
    name.eq_ignore_ascii_case(wanted).then_some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    const OF_THE_USER: &[u8] = b"# synchronous_standby_names = 'ANY 1 (jaco)'\r\n\
        synchronous_standby_names = 'jaco'\ninclude_if_exists = '/dev/shm/own.conf'\n\
        cluster_name = 'caf\xe9'";

    #[test]
    fn a_wal_receiver_removes_the_include_for_the_first_start() {
        let promoted = format!("a = 1\ninclude_if_exists = '{FIRST_START_SETTINGS}'\n");
        assert_eq!(with_include(promoted.as_bytes(), "f"), b"include_if_exists = 'f'\na = 1\n");
        assert_eq!(without_sync_setting(promoted.as_bytes()), None);
    }

    #[test]
    fn only_the_lines_of_wal_receivers_come_and_go() {
        assert_eq!(without_sync_setting(OF_THE_USER), None);
        let [old, new] = ["db.g1", "db.g2"].map(|id| file_of(&id.parse().unwrap()));
        assert_ne!(old, new);
        let copied = [line().as_bytes(), b"\n", &with_include(OF_THE_USER, &old)].concat();
        assert!(is_copied_into(&copied));
        assert_eq!(without_sync_setting(&copied).unwrap(), OF_THE_USER);
        let mended = with_include(&copied, &new);
        assert_eq!(mended, with_include(OF_THE_USER, &new));
        assert!(!is_copied_into(&mended));
    }
}
