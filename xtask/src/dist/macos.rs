//! The archive of a client for macOS, which `dist/build-client.sh` has built on a Mac.
//!
//! The client cannot run here, so all checks read its bytes.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use jaco_release::Processor;

use super::inventory::Inventory;
use super::source::{Source, VERSION};
use super::{Format, origin};
use crate::workspace::{empty_directory, root};

/// An executable file of `jaco` for macOS.
#[derive(Debug)]
pub(super) struct Client {
    pub(super) processor: Processor,
    content: Vec<u8>,
}

impl Client {
    /// Reads a client, which must be of this version and built with these variables.
    pub(super) fn open(path: &Path, variables: &[(&str, &str)]) -> Result<Self> {
        let content = fs::read(path).with_context(|| path.display().to_string())?;
        Self::parse(content, variables).with_context(|| format!("--client {}", path.display()))
    }

    fn parse(content: Vec<u8>, variables: &[(&str, &str)]) -> Result<Self> {
        let processor =
            processor_of(&content).context("it is no macOS binary for either amd64 or arm64")?;
        let has_version = String::from_utf8_lossy(&content).contains(jaco_release::VERSION);
        ensure!(has_version, "it is not v{VERSION}; build it from this commit");
        let missing = origin::missing_in(&content, variables).join(" ");
        ensure!(missing.is_empty(), "it could not use this release; build it with {missing}");
        Ok(Self { processor, content })
    }

    /// Makes and checks the archive in `packages`. Its directory is made in `work`.
    pub(super) fn pack(&self, work: &Path, packages: &Path) -> Result<()> {
        let name = format!("jaco-v{VERSION}-darwin-{}", self.processor.as_str());
        println!("==> make and check {name}.tar.gz");
        let directory = work.join(&name);
        empty_directory(&directory)?;
        fs::write(directory.join("jaco"), &self.content)?;
        fs::set_permissions(directory.join("jaco"), Permissions::from_mode(0o755))?;
        for file in ["LICENSE", "NOTICE"] {
            fs::copy(root()?.join(file), directory.join(file)).context(file)?;
        }
        let inventory = Inventory::of(&[], &[self.processor])?;
        fs::write(directory.join("THIRD_PARTY_LICENSES"), inventory.licenses())?;

        let archive = packages.join(format!("{name}.tar.gz"));
        let source = Source::of_commit()?;
        let variables = [("SOURCE_DATE_EPOCH", source.epoch.as_str())];
        Format::Archive.call("build", &directory, &archive, &variables)?;
        Format::Archive.call("check", &directory, &archive, &variables)
    }
}

/// Reads the header of a 64-bit Mach-O executable: `mach_header_64` in `<mach-o/loader.h>`.
fn processor_of(file: &[u8]) -> Option<Processor> {
    // After the magic number come cputype, cpusubtype and filetype, which is 2 for an executable.
    match file.strip_prefix(b"\xcf\xfa\xed\xfe")?.first_chunk::<12>()? {
        [7, 0, 0, 1, .., 2, 0, 0, 0] => Some(Processor::Amd64),
        [12, 0, 0, 1, .., 2, 0, 0, 0] => Some(Processor::Arm64),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use jaco_lab::output;

    use super::*;

    const AMD64: &[u8] = b"\xcf\xfa\xed\xfe\x07\0\0\x01\x03\0\0\0\x02\0\0\0";
    const ARM64: &[u8] = b"\xcf\xfa\xed\xfe\x0c\0\0\x01\0\0\0\0\x02\0\0\0";

    #[test]
    fn the_header_names_the_processor() {
        assert_eq!([AMD64, ARM64].map(processor_of), Processor::ALL.map(Some));
        let library = b"\xcf\xfa\xed\xfe\x0c\0\0\x01\0\0\0\0\x06\0\0\0";
        let universal = b"\xca\xfe\xba\xbe\0\0\0\x02\x01\0\0\x07\0\0\0\x03";
        let linux = fs::read("/bin/sh").unwrap();
        for other in [&ARM64[..15], library, universal, &linux] {
            assert_eq!(processor_of(other), None);
        }
    }

    #[test]
    fn a_client_of_another_release_is_refused() {
        let refusal = |text: &str| {
            let content = [ARM64, text.as_bytes()].concat();
            Client::parse(content, &[("KEY", "RWQ"), ("URL", "/srv")]).unwrap_err().to_string()
        };
        assert!(refusal("v0.0.1 RWQ /srv").ends_with("build it from this commit"));
        assert!(refusal(&format!("v{VERSION} RWQ")).ends_with("build it with URL=/srv"));
    }

    #[test]
    fn the_archive_has_an_executable_client_under_the_name_of_its_processor() {
        let content = [AMD64, jaco_release::VERSION.as_bytes()].concat();
        let scratch = tempfile::tempdir().unwrap();
        Client::parse(content, &[]).unwrap().pack(scratch.path(), scratch.path()).unwrap();
        let name = format!("jaco-v{VERSION}-darwin-amd64");
        let args = ["-tvf", &format!("{name}.tar.gz"), &format!("{name}/jaco")];
        let entry = output(Command::new("tar").current_dir(&scratch).args(args)).unwrap();
        assert!(entry.starts_with("-rwxr-xr-x root/root"), "{entry}");
    }
}
