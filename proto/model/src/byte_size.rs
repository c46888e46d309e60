//! [`ByteSize`]: an amount of data, as settings give it and messages print it.

use std::fmt;

/// A number of bytes. It is displayed rounded: `512 B`, `48 MiB`, `1.3 GiB`. The units are binary, as
/// in compose files, `df -h` and the dashboard, so that one size has the same number everywhere.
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
        for unit in ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"] {
            let tenths = (bytes * 10 + unit_size / 2) / unit_size;
            let whole = (bytes + unit_size / 2) / unit_size;
            if unit_size > 1 && tenths < 100 {
                return write!(f, "{}.{} {unit}", tenths / 10, tenths % 10);
            }
            if whole < 1_000 {
                return write!(f, "{whole} {unit}");
            }
            unit_size *= 1_024;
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
            (1_000, "1.0 KiB"),
            (10_188, "9.9 KiB"),
            (10_189, "10 KiB"),
            (1_023_487, "999 KiB"),
            (1_023_488, "1.0 MiB"),
            (512 << 20, "512 MiB"),
            (74_000_000_000, "69 GiB"),
            (u64::MAX, "16 EiB"),
        ] {
            assert_eq!(ByteSize(bytes).to_string(), text);
        }
    }
}
