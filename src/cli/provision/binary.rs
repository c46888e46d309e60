//! Chooses the binary for a host, and puts a temporary copy there.

use super::session::{Held, Session, reason};
use super::system::{INSTALLED, System};
use crate::Failure;
use crate::contexts::io_fault;
use crate::host::HAS_DAEMON;
use crate::ssh::printable;
use jaco_model::{ErrorCode, Fault};
use sha2::{Digest, Sha256};
use std::path::Path;

/// The remedy for a binary that is too old.
pub(super) const USE_NEWER: &str = "update this jaco, or pass a newer one with --file";

/// Receives `$SIZE` bytes into a file that may be executed, and removes it when its input ends.
const RECEIVE: &str = r#"
for directory in /var/tmp /tmp /usr/local/bin; do
    file=$(mktemp "$directory/jaco.XXXXXXXX") || continue
    chmod 700 "$file"
    if test -x "$file" || test "$directory" = /usr/local/bin; then break; fi
    rm "$file"
done
trap 'rm -f "$file"' EXIT
trap exit HUP INT PIPE TERM
head -c "$SIZE" >"$file"
echo
echo "$RESULT$(sha256sum "$file")"
cat >/dev/null"#;

/// A Linux binary on this machine.
pub(super) struct Binary {
    /// The name in messages.
    name: String,
    bytes: Vec<u8>,
    /// As `uname -m` prints it.
    processor: &'static str,
}

/// A binary on the host that is known to run there.
pub(super) struct Program {
    pub(super) path: String,
    pub(super) version: String,
    /// Keeps a temporary copy; `None` for the installed binary.
    copy: Option<Held>,
}

impl Binary {
    pub(super) fn read(path: &Path) -> Result<Binary, Fault> {
        let bytes = std::fs::read(path).map_err(|error| io_fault("read", path, &error))?;
        let name = path.display().to_string();
        let Some(processor) = processor(&bytes) else {
            let message = format!("{name} is not a Linux binary for x86_64 or aarch64");
            return Err(Fault::new(ErrorCode::ValidationFailed, message).with("flag", "--file"));
        };
        Ok(Binary { name, bytes, processor })
    }

    /// Reads the running binary, if it can run a node.
    fn running() -> Option<Binary> {
        Binary::read(&std::env::current_exe().ok().filter(|_| HAS_DAEMON)?).ok()
    }
}

/// Reads the processor from the header of a 64-bit little-endian ELF executable: elf(5).
fn processor(file: &[u8]) -> Option<&'static str> {
    let header = file.first_chunk::<20>().filter(|it| it.starts_with(b"\x7fELF\x02\x01"))?;
    // EI_OSABI is System V or Linux, and e_type is ET_EXEC or ET_DYN.
    match (header[7], &header[16..18], &header[18..]) {
        (0 | 3, [2 | 3, 0], [62, 0]) => Some("x86_64"),
        (0 | 3, [2 | 3, 0], [183, 0]) => Some("aarch64"),
        _ => None,
    }
}

impl Program {
    /// Provides `file`, or else the running binary, on the host. The installed binary serves if it
    /// is the same, or if it has this version and there is nothing to copy.
    pub(super) fn provide(
        session: &Session,
        system: &System,
        file: Option<Binary>,
        say: &dyn Fn(&str),
    ) -> Result<Program, Failure> {
        let (host, processor) = (&session.destination.host, system.processor());
        let installed = system.installed_version();
        let installed =
            installed.map(|version| Program { path: INSTALLED.into(), version, copy: None });
        let binary = file.or_else(|| Binary::running().filter(|it| it.processor == processor));
        let Some(binary) = binary else {
            return installed.filter(|it| it.version == jaco_version::VERSION).ok_or_else(|| {
                needs_file(format!("this jaco cannot run a node on {host}"), &processor)
            });
        };
        if binary.processor != processor {
            let message =
                format!("{} is for {}, but {host} has {processor}", binary.name, binary.processor);
            return Err(needs_file(message, &processor));
        }
        let checksum = hex::encode(Sha256::digest(&binary.bytes));
        if let Some(installed) = installed.filter(|_| system.has_installed(&checksum)) {
            return Ok(installed);
        }
        say(&format!("copying {} ({} MB)", binary.name, binary.bytes.len().div_ceil(1_000_000)));
        Program::copy(session, &binary, &checksum)
    }

    fn copy(session: &Session, binary: &Binary, checksum: &str) -> Result<Program, Failure> {
        let Binary { name, bytes, processor } = binary;
        let host = &session.destination.host;
        let script = format!("SIZE={}{RECEIVE}", bytes.len());
        let (copy, line) = session.hold(&script, &mut bytes.as_slice())?;
        let Some(path) = line.strip_prefix(checksum).map(str::trim) else {
            return Err(Failure::internal(format!(
                "the copy of {name} on {host} has a wrong checksum"
            )));
        };
        let output = session.output(&[path, "--version"], "")?;
        let printed = String::from_utf8_lossy(&output.stdout);
        let version = printable(printed.lines().last().unwrap_or_default());
        let problem = match output.status.success() {
            false => format!("does not run on {host}: {}", reason(&output)),
            true if numbers(&version).is_none() => "is not jaco".to_owned(),
            // Versions from before this command cannot check a host.
            true if numbers(&version) < Some([0, 6, 0]) => {
                format!("is {version}, which is too old")
            }
            true => return Ok(Program { path: path.to_owned(), version, copy: Some(copy) }),
        };
        Err(needs_file(format!("{name} {problem}"), processor))
    }

    pub(super) fn is_installed(&self) -> bool {
        self.copy.is_none()
    }

    pub(super) fn is_older_than(&self, version: &str) -> bool {
        numbers(&self.version) < numbers(version)
    }
}

fn needs_file(message: String, processor: &str) -> Failure {
    let hint = format!(
        "pass a static jaco for Linux on {processor} with --file; `cargo xtask dist` builds one"
    );
    Fault::new(ErrorCode::Unsupported, message).with("hint", hint).into()
}

/// Parses a version such as `v0.6.0` or `v1.0.0-rc.1`, ignoring the suffix.
fn numbers(version: &str) -> Option<[u32; 3]> {
    let mut parts = version.strip_prefix('v')?.split(['.', '-', '+']).map(str::parse);
    Some([parts.next()?.ok()?, parts.next()?.ok()?, parts.next()?.ok()?])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_linux_executables_have_a_processor() {
        let header = |at: usize, byte: u8| {
            let mut header = *b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0\x03\0\x3e\0";
            header[at] = byte;
            processor(&header)
        };
        assert_eq!((header(7, 3), header(18, 183)), (Some("x86_64"), Some("aarch64")));
        // Another format, 32 bits, FreeBSD, an object file, RISC-V.
        for (at, byte) in [(0, 0xcf), (4, 1), (7, 9), (16, 1), (18, 243)] {
            assert_eq!(header(at, byte), None, "{at}");
        }
        assert_eq!(processor(b"\x7fELF\x02\x01"), None);
    }

    #[test]
    fn versions_are_compared_by_number() {
        let program = Program { path: String::new(), version: "v0.9.1".to_owned(), copy: None };
        let is_older = ["v0.10.0", "v1.0.0-rc.1", "v0.9.1", "v0.8.7", "other"]
            .map(|it| program.is_older_than(it));
        assert_eq!(is_older, [true, true, false, false, false]);
    }
}
