//! Versions, processors, and the name of an archive, which has both.

use std::fmt;

/// A semantic version, written with a leading `v`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version(semver::Version);

impl Version {
    /// Parses a version such as `v0.6.0` or `v1.0.0-rc.1`.
    pub fn parse(text: &str) -> Option<Version> {
        text.strip_prefix('v')?.parse().ok().map(Version)
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "v{}", self.0)
    }
}

/// A processor for which there are releases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Processor {
    Amd64,
    Arm64,
}

impl Processor {
    pub const ALL: [Processor; 2] = [Processor::Amd64, Processor::Arm64];

    /// Returns the word in the names of archives.
    pub fn as_str(self) -> &'static str {
        match self {
            Processor::Amd64 => "amd64",
            Processor::Arm64 => "arm64",
        }
    }

    /// Returns the word that `uname -m` prints.
    pub fn machine(self) -> &'static str {
        match self {
            Processor::Amd64 => "x86_64",
            Processor::Arm64 => "aarch64",
        }
    }

    /// Parses the word that `uname -m` prints.
    pub fn of_machine(machine: &str) -> Option<Processor> {
        Processor::ALL.into_iter().find(|processor| processor.machine() == machine)
    }

    /// Reads the header of a 64-bit little-endian ELF executable: elf(5).
    pub fn of_binary(file: &[u8]) -> Option<Processor> {
        let header =
            file.first_chunk::<20>().filter(|header| header.starts_with(b"\x7fELF\x02\x01"))?;
        // EI_OSABI is System V or Linux, and e_type is ET_EXEC or ET_DYN.
        match (header[7], &header[16..18], &header[18..]) {
            (0 | 3, [2 | 3, 0], [62, 0]) => Some(Processor::Amd64),
            (0 | 3, [2 | 3, 0], [183, 0]) => Some(Processor::Arm64),
            _ => None,
        }
    }
}

/// `jaco-<version>-linux-<processor>`: the directory in an archive, and its file without `.tar.gz`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Name {
    pub version: Version,
    pub processor: Processor,
}

impl Name {
    pub(crate) fn parse(text: &str) -> Option<Name> {
        let (version, processor) = text.strip_prefix("jaco-")?.rsplit_once("-linux-")?;
        let processor = Processor::ALL.into_iter().find(|known| known.as_str() == processor)?;
        Some(Name { version: Version::parse(version)?, processor })
    }

    /// Returns the name of the archive's file.
    pub fn file(&self) -> String {
        format!("{self}.tar.gz")
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "jaco-{}-linux-{}", self.version, self.processor.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_linux_executables_have_a_processor() {
        let header = |at: usize, byte: u8| {
            let mut header = *b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0\x03\0\x3e\0";
            header[at] = byte;
            Processor::of_binary(&header)
        };
        assert_eq!([header(7, 3), header(18, 183)], Processor::ALL.map(Some));
        // Another format, 32 bits, FreeBSD, an object file, RISC-V.
        for (at, byte) in [(0, 0xcf), (4, 1), (7, 9), (16, 1), (18, 243)] {
            assert_eq!(header(at, byte), None, "{at}");
        }
        assert_eq!(Processor::of_binary(b"\x7fELF\x02\x01"), None);
    }

    #[test]
    fn versions_are_compared_by_number_and_a_candidate_precedes_its_release() {
        let rising = ["other", "v0.9.1", "v0.10.0", "v1.0.0-rc.2", "v1.0.0-rc.10", "v1.0.0"];
        assert!(rising.map(Version::parse).is_sorted_by(|a, b| a < b));
    }

    #[test]
    fn a_name_parses_to_itself() {
        let text = "jaco-v1.0.0-rc.1-linux-arm64";
        assert_eq!(Name::parse(text).unwrap().to_string(), text);
        for bad in ["jaco-1.0.0-linux-arm64", "jaco-v1.0-linux-arm64", "jaco-v1.0.0-linux-s390x"] {
            assert_eq!(Name::parse(bad), None, "{bad}");
        }
    }
}
