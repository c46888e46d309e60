//! The path of an entry, which cannot leave its part.

use std::fmt;
use std::sync::Arc;

/// It precedes each name. No name contains it, and it sorts before every other byte.
const SEPARATOR: u8 = 0;

/// The number of the part comes first.
const PART_BYTES: usize = 2;

/// The number of a part, and the names below its root.
///
/// A directory sorts directly before the entries below it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntryPath(Arc<[u8]>);

impl EntryPath {
    pub fn root(part: u16) -> EntryPath {
        EntryPath(Arc::from(part.to_be_bytes()))
    }

    /// Parses names with `/` between them, or none. Returns `None` if one is empty, `.` or `..`.
    pub fn new(part: u16, relative: &[u8]) -> Option<EntryPath> {
        if relative.contains(&SEPARATOR) {
            return None;
        }
        let mut bytes = Vec::from(part.to_be_bytes());
        if !relative.is_empty() {
            for name in relative.split(|byte| *byte == b'/') {
                bytes.push(SEPARATOR);
                bytes.extend_from_slice(name);
            }
        }
        EntryPath::from_bytes(&bytes)
    }

    /// Reverses [`EntryPath::as_bytes`].
    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<EntryPath> {
        let begins_well = bytes.get(PART_BYTES..)?.first().is_none_or(|byte| *byte == SEPARATOR);
        let path = EntryPath(Arc::from(bytes));
        let is_plain = |name: &[u8]| !matches!(name, b"" | b"." | b"..") && !name.contains(&b'/');
        let is_valid = begins_well && path.names().all(is_plain);
        is_valid.then_some(path)
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Returns the position of its part in [`crate::Files::parts`].
    pub fn part(&self) -> usize {
        u16::from_be_bytes([self.0[0], self.0[1]]).into()
    }

    pub fn names(&self) -> impl Iterator<Item = &[u8]> {
        self.0[PART_BYTES..].split(|byte| *byte == SEPARATOR).skip(1)
    }

    /// Returns the names with `/` between them.
    pub fn relative(&self) -> Vec<u8> {
        Vec::from_iter(self.names()).join(&b'/')
    }

    /// Returns the last name, which a root lacks.
    pub fn name(&self) -> Option<&[u8]> {
        Some(&self.0[self.last_separator()? + 1..])
    }

    pub fn parent(&self) -> Option<EntryPath> {
        Some(EntryPath(Arc::from(&self.0[..self.last_separator()?])))
    }

    /// Returns the entry with this name in a directory, or `None` unless the name is plain.
    pub fn child(&self, name: &[u8]) -> Option<EntryPath> {
        EntryPath::from_bytes(&[self.as_bytes(), &[SEPARATOR], name].concat())
    }

    /// Returns this path and each directory above it, the root last.
    pub fn ancestors(&self) -> impl Iterator<Item = EntryPath> + use<> {
        std::iter::successors(Some(self.clone()), EntryPath::parent)
    }

    fn last_separator(&self) -> Option<usize> {
        let position = self.0[PART_BYTES..].iter().rposition(|byte| *byte == SEPARATOR)?;
        Some(PART_BYTES + position)
    }

    /// Returns true for `other` itself and for all below it.
    pub fn is_within(&self, other: &EntryPath) -> bool {
        let Some(rest) = self.0.strip_prefix(other.as_bytes()) else { return false };
        rest.first().is_none_or(|byte| *byte == SEPARATOR)
    }

    /// Returns the quoted path for a message, beginning with the name of its part.
    pub fn shown(&self, parts: &[String]) -> String {
        let mut shown = parts.get(self.part()).cloned().unwrap_or_default();
        for name in self.names() {
            shown.push('/');
            shown.push_str(&String::from_utf8_lossy(name));
        }
        format!("{shown:?}")
    }
}

impl fmt::Debug for EntryPath {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}:/{}", self.part(), self.relative().escape_ascii())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_path_leaves_its_part() {
        for relative in ["..", "a/../b", "/etc", "a/", "a//b", ".", "a\0b"] {
            assert_eq!(EntryPath::new(0, relative.as_bytes()), None, "{relative}");
        }
        for bytes in [&b"\0"[..], b"\0\0a", b"\0\0\0a/b", b"\0\0\0..", b"\0\0\0"] {
            assert_eq!(EntryPath::from_bytes(bytes), None, "{bytes:?}");
        }
    }

    #[test]
    fn a_directory_sorts_directly_before_its_entries() {
        let names = ["", "a", "a/b", "a/b/c", "a/c", "a b", "a.b"];
        let paths = names.map(|name| EntryPath::new(0, name.as_bytes()).unwrap());
        assert!(paths.is_sorted());
        let within = paths.each_ref().map(|path| path.is_within(&paths[1]));
        assert_eq!(within, [false, true, true, true, true, false, false]);
        assert_eq!(paths[3].parent().as_ref(), Some(&paths[2]));
        assert_eq!(paths[1].parent(), Some(EntryPath::root(0)));
        assert_eq!(paths[0].parent(), None);
    }
}
