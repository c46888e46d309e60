//! [`Major`]: a major version of PostgreSQL, of any age.

use serde::{Deserialize, Serialize};
use std::fmt;

/// A major version, which had two numbers before 10. It is stored as the first digits of
/// `server_version_num`, so 9.6 is 906 and 18 is 1800.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Major(u32);

impl Major {
    /// The oldest version whose data JACO upgrades.
    pub const OLDEST_TO_UPGRADE: Major = Major(906);

    /// Returns a version from 10 on.
    pub const fn new(number: u32) -> Major {
        Major(number * 100)
    }

    /// Reads the file [`crate::files::VERSION`], or the variable `PG_MAJOR`.
    pub fn parse(text: &str) -> Option<Major> {
        let (first, second) = text.trim().split_once('.').unwrap_or((text.trim(), "0"));
        let (first, second): (u8, u8) = (first.parse().ok()?, second.parse().ok()?);
        if first >= 10 {
            return Some(Major::new(first.into()));
        }
        Some(Major(u32::from(first) * 100 + u32::from(second)))
    }

    /// Returns true if the official image keeps its data in a directory named after the version. Its
    /// entrypoint then refuses to start if it finds the data of another version near that.
    pub fn has_own_directory(self) -> bool {
        self >= Major::new(18)
    }
}

impl fmt::Display for Major {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let first = self.0 / 100;
        if first >= 10 { write!(f, "{first}") } else { write!(f, "{first}.{}", self.0 % 100) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_as_numbers() {
        let texts = ["9.5", "9.6", "10", "13", "18"];
        let versions = texts.map(|text| Major::parse(&format!("{text}\n")).unwrap());
        assert!(versions.is_sorted_by(|older, newer| older < newer));
        assert_eq!(versions.map(|version| version.to_string()), texts);
        assert_eq!(versions[1], Major::OLDEST_TO_UPGRADE);
        for text in ["", "latest", "13.x", "-1", "99999999999"] {
            assert_eq!(Major::parse(text), None, "{text}");
        }
    }
}
