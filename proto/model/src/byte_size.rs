//! [`ByteSize`]: an amount of data, as settings give it and messages print it.

use std::fmt;

/// A number of bytes. It is displayed rounded, in decimal units: `512 B`, `48 MB`, `1.3 GB`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ByteSize(pub u64);

impl ByteSize {
    /// Parses a setting. `MB` is 10^6 and `MiB` is 2^20, unlike in compose files, where every unit
    /// is a power of 1024.
    pub fn parse(text: &str) -> Option<ByteSize> {
        const UNITS: [(&str, u64); 9] = [
            ("KiB", 1 << 10),
            ("MiB", 1 << 20),
            ("GiB", 1 << 30),
            ("TiB", 1 << 40),
            ("kB", 1_000),
            ("MB", 1_000_000),
            ("GB", 1_000_000_000),
            ("TB", 1_000_000_000_000),
            ("", 1),
        ];
        let bytes = UNITS.iter().find_map(|(unit, factor)| {
            let number = text.strip_suffix(unit)?.trim_end();
            number.parse::<u64>().ok()?.checked_mul(*factor)
        });
        bytes.map(ByteSize)
    }
}

impl fmt::Display for ByteSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bytes = u128::from(self.0);
        let mut unit_size = 1_u128;
        for unit in ["B", "kB", "MB", "GB", "TB", "PB", "EB"] {
            let tenths = (bytes * 10 + unit_size / 2) / unit_size;
            let whole = (bytes + unit_size / 2) / unit_size;
            if unit_size > 1 && tenths < 100 {
                return write!(f, "{}.{} {unit}", tenths / 10, tenths % 10);
            }
            if whole < 1_000 {
                return write!(f, "{whole} {unit}");
            }
            unit_size *= 1_000;
        }
        write!(f, "{bytes} B")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_has_at_most_three_digits() {
        for (bytes, text) in [
            (0, "0 B"),
            (999, "999 B"),
            (1_000, "1.0 kB"),
            (9_949, "9.9 kB"),
            (9_950, "10 kB"),
            (999_499, "999 kB"),
            (999_500, "1.0 MB"),
            (1_260_000_000, "1.3 GB"),
            (u64::MAX, "18 EB"),
        ] {
            assert_eq!(ByteSize(bytes).to_string(), text);
        }
    }
}
