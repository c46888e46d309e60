//! Puts a temporary copy of a binary on a host, and checks that it runs there.

use super::session::{Held, Session, reason};
use super::system::{INSTALLED, System};
use crate::Failure;
use crate::connect::ssh::printable;
use crate::release::{Binary, does_not_run, packaged_fault};
use jaco_model::{ByteSize, ErrorCode, Fault};
use jaco_release::Version;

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

/// A binary on the host that is known to run there.
pub(super) struct Program {
    pub(super) path: String,
    pub(super) version: String,
    /// Keeps a temporary copy; `None` for the installed binary.
    copy: Option<Held>,
}

impl Program {
    /// Provides `binary` on the host. The installed one serves if it is the same, or for `None`.
    pub(super) fn provide(
        session: &Session,
        system: &System,
        binary: Option<&Binary>,
        say: &dyn Fn(&str),
    ) -> Result<Program, Failure> {
        let host = &session.destination.host;
        let processor = system.processor();
        let installed = system.installed_version();
        let installed =
            installed.map(|version| Program { path: INSTALLED.into(), version, copy: None });
        if let Some(manager) = system.package_manager() {
            return match installed {
                Some(installed) if binary.is_none() => Ok(installed),
                _ => Err(packaged_fault(host, &manager).into()),
            };
        }
        let Some(binary) = binary else {
            return installed.ok_or_else(|| needs_file(format!("{host} has no jaco"), &processor));
        };
        let theirs = binary.processor.machine();
        if theirs != processor {
            let message = format!("{} is for {theirs}, but {host} has {processor}", binary.name);
            return Err(needs_file(message, &processor));
        }
        let checksum = jaco_release::digest(&binary.bytes);
        if let Some(installed) = installed
            && system.has_installed(&checksum)
        {
            binary.check_version(&installed.version)?;
            return Ok(installed);
        }
        let size = ByteSize(binary.bytes.len() as u64);
        let part = if binary.version.is_some() { "the binary of " } else { "" };
        say(&format!("copying {part}{} ({size})", binary.name));
        Program::copy(session, binary, &checksum)
    }

    fn copy(session: &Session, binary: &Binary, checksum: &str) -> Result<Program, Failure> {
        let Binary { name, bytes, processor, .. } = binary;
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
        let problem = if !output.status.success() {
            if binary.is_verified {
                return Err(does_not_run(name, host, &reason(&output)).into());
            }
            format!("does not run on {host}: {}", reason(&output))
        } else if Version::parse(&version).is_none() {
            "is not jaco".to_owned()
        } else {
            binary.check_version(&version)?;
            return Ok(Program { path: path.to_owned(), version, copy: Some(copy) });
        };
        Err(needs_file(format!("{name} {problem}"), processor.machine()))
    }

    pub(super) fn is_installed(&self) -> bool {
        self.copy.is_none()
    }

    pub(super) fn is_older_than(&self, version: &str) -> bool {
        Version::parse(&self.version) < Version::parse(version)
    }
}

fn needs_file(message: String, processor: &str) -> Failure {
    let hint = format!(
        "pass a static jaco for Linux on {processor} with --file; dist/Dockerfile of the source \
         builds one"
    );
    Fault::new(ErrorCode::Unsupported, message).with("hint", hint).into()
}
