//! Reads a release from a file or a URL, and verifies it in memory.

mod address;
mod download;
mod keys;

pub(crate) use address::Address;

use crate::connect::contexts::io_fault;
use crate::output::notice;
use crate::output::screen::Block;
use crate::{Failure, Globals};
use download::{Progress, Url};
use jaco_model::{ErrorCode, Fault};
use jaco_release::{Error, Processor, SIGNATURE, SIZE_MAX, SUMS, Version};
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

/// A package names its package manager in this file, and the host is then upgraded by that.
pub const PACKAGE_MARKER: &str = "/usr/share/jaco/package-manager";

/// The largest list of digests, and the largest signature.
const LIST_SIZE_MAX: u64 = 1024 * 1024;

/// A Linux binary in memory.
#[expect(missing_debug_implementations, reason = "it holds a whole program")]
pub struct Binary {
    /// The name in messages.
    pub name: String,
    pub bytes: Vec<u8>,
    pub(crate) processor: Processor,
    /// True if a signature or a digest vouches for it.
    pub(crate) is_verified: bool,
    /// The version that its archive states.
    pub version: Option<Version>,
}

/// The place of an archive, beside which its signed list is expected.
#[derive(Debug)]
pub enum Source {
    File(PathBuf),
    Url(Url),
}

impl Binary {
    /// Reads a signed archive, or else a binary that the user vouches for.
    pub(crate) fn of_file(globals: &Globals, path: &Path) -> Result<Binary, Failure> {
        if path.to_string_lossy().ends_with(".tar.gz") {
            return Binary::verified(globals, &Source::File(path.to_owned()), &[]);
        }
        Ok(Binary::read(path)?)
    }

    /// Reads a binary that the user vouches for.
    pub(crate) fn read(path: &Path) -> Result<Binary, Fault> {
        let bytes = std::fs::read(path).map_err(|error| io_fault("read", path, &error))?;
        let name = path.display().to_string();
        let Some(processor) = Processor::of_binary(&bytes) else {
            let message = format!("{name} is not a Linux binary for x86_64 or aarch64");
            return Err(Fault::new(ErrorCode::ValidationFailed, message).with("flag", "--file"));
        };
        Ok(Binary { name, bytes, processor, is_verified: false, version: None })
    }

    /// Reads an archive that is signed with a trusted key. If there are `digests`, it must have one
    /// of them instead, and may be a bare binary.
    pub fn verified(
        globals: &Globals,
        source: &Source,
        digests: &[String],
    ) -> Result<Binary, Failure> {
        let name = source.to_string();
        let bytes = source.read_archive(globals)?;
        let digest = jaco_release::digest(&bytes);
        let bare = Processor::of_binary(&bytes);
        let refuse = |error: Error| explain(&name, &error);
        if digests.is_empty() {
            if bare.is_some() {
                let fault = refusal(&name, "signature", "it is a bare binary, which is not signed");
                return Err(fault.with("hint", "vouch for it with --sha256 DIGEST").into());
            }
            let beside = |file| source.sibling(file).read(globals, LIST_SIZE_MAX);
            let files = beside(SUMS).and_then(|sums| Ok((sums, beside(SIGNATURE)?)));
            let (sums, signature) = files.map_err(|fault| {
                let hint = format!(
                    "put {SUMS} and {SIGNATURE} beside it; an upgrade also takes --sha256 DIGEST"
                );
                refusal(&name, "signature", &fault.message).with("hint", hint)
            })?;
            let keys = keys::trusted(globals);
            jaco_release::verify(&source.file_name(), &digest, &sums, &signature, &keys)
                .map_err(refuse)?;
        } else if !digests
            .iter()
            .any(|given| given.trim_start_matches("sha256:").eq_ignore_ascii_case(&digest))
        {
            return Err(refuse(Error::Digest(digest)).into());
        }
        if let Some(processor) = bare {
            return Ok(Binary { name, bytes, processor, is_verified: true, version: None });
        }
        let signed_as = digests.is_empty().then(|| source.file_name());
        Ok(Binary::unpack(name, &bytes, signed_as.as_deref())?)
    }

    /// Takes the binary out of a verified archive. `signed_as` is its name in the signed list.
    fn unpack(name: String, archive: &[u8], signed_as: Option<&str>) -> Result<Binary, Fault> {
        let (stated, bytes) =
            jaco_release::unpack(archive).map_err(|error| explain(&name, &error))?;
        if signed_as.is_some_and(|file| file != stated.file()) {
            return Err(refusal(&name, "contents", &format!("it contains {stated}")));
        }
        let processor = stated.processor;
        if Processor::of_binary(&bytes) != Some(processor) {
            let why = format!("its jaco is not a Linux binary for {}", processor.machine());
            return Err(refusal(&name, "processor", &why));
        }
        Ok(Binary { name, bytes, processor, is_verified: true, version: Some(stated.version) })
    }

    /// Checks that the binary is for `host`, where `uname -m` prints `machine`.
    pub fn check_processor(&self, host: &str, machine: &str) -> Result<(), Fault> {
        if self.processor.machine() == machine {
            return Ok(());
        }
        let why = format!("it is for {}, but {host} has {machine}", self.processor.machine());
        let hint = Processor::of_machine(machine)
            .map(|processor| format!("that needs the archive for linux-{}", processor.as_str()));
        Err(refusal(&self.name, "processor", &why).with("hint", hint.unwrap_or_default()))
    }

    /// Checks the version that the binary has printed against that of its archive.
    pub fn check_version(&self, printed: &str) -> Result<(), Fault> {
        match &self.version {
            Some(stated) if stated.to_string() != printed => {
                let why = format!("its jaco has the version {printed}, not {stated}");
                Err(refusal(&self.name, "version", &why))
            }
            _ => Ok(()),
        }
    }

    /// Checks that the binary is not older than what `host` has. `printed` is its version, unless
    /// its archive has told it.
    pub fn refuse_downgrade(
        &self,
        printed: Option<&str>,
        host: &str,
        installed: &str,
    ) -> Result<(), Fault> {
        match printed.map_or(self.version.clone(), Version::parse) {
            Some(version) if Version::parse(installed).is_some_and(|present| version < present) => {
                let why = format!("{version} is older than {installed} on {host}");
                Err(refusal(&self.name, "version", &why)
                    .with("hint", "--allow-downgrade installs it, if it can read the data"))
            }
            _ => Ok(()),
        }
    }
}

impl Source {
    /// Collects the values of `--file` and `--url`.
    pub fn list(files: &[PathBuf], urls: &[String]) -> Result<Vec<Source>, Fault> {
        let invalid = |why| Fault::new(ErrorCode::Usage, format!("--url: {why}"));
        let urls = urls.iter().map(|url| Url::parse_secure(url).map(Source::Url).map_err(invalid));
        files.iter().map(|file| Ok(Source::File(file.clone()))).chain(urls).collect()
    }

    fn file_name(&self) -> String {
        match self {
            Source::File(path) => path.file_name().unwrap_or_default().to_string_lossy().into(),
            Source::Url(url) => url.file_name().to_owned(),
        }
    }

    fn sibling(&self, name: &str) -> Source {
        match self {
            Source::File(path) => Source::File(path.with_file_name(name)),
            Source::Url(url) => Source::Url(url.sibling(name)),
        }
    }

    /// Announces a download, and shows its progress on a terminal.
    fn read_archive(&self, globals: &Globals) -> Result<Vec<u8>, Fault> {
        if matches!(self, Source::Url(_)) {
            notice(globals, &format!("Downloading {self}"));
        }
        if !globals.is_live() {
            return self.read(globals, SIZE_MAX);
        }
        let mut block = Block::default();
        self.read_with(globals, SIZE_MAX, &mut |progress| block.draw(format!("  {progress}")))
    }

    fn read(&self, globals: &Globals, size_max: u64) -> Result<Vec<u8>, Fault> {
        self.read_with(globals, size_max, &mut |_| {})
    }

    fn read_with(
        &self,
        globals: &Globals,
        size_max: u64,
        show: &mut dyn FnMut(Progress),
    ) -> Result<Vec<u8>, Fault> {
        let bytes = match self {
            Source::Url(url) => url.get(size_max + 1, globals.request_timeout, show)?,
            Source::File(path) => {
                let mut bytes = Vec::new();
                let read = File::open(path)
                    .and_then(|file| file.take(size_max + 1).read_to_end(&mut bytes));
                read.map_err(|error| io_fault("read", path, &error))?;
                bytes
            }
        };
        if bytes.len() as u64 > size_max {
            let why = format!("it is larger than {} MiB", size_max >> 20);
            return Err(refusal(&self.to_string(), "size", &why));
        }
        Ok(bytes)
    }
}

impl std::fmt::Display for Source {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Source::File(path) => path.display().fmt(f),
            Source::Url(url) => url.fmt(f),
        }
    }
}

/// Returns the error for a command that would replace the files of a package on `host`.
pub fn packaged_fault(host: &str, manager: &str) -> Fault {
    let message = format!("JACO on {host} was installed from a package, by {manager}");
    Fault::new(ErrorCode::Unsupported, message)
        .with("hint", format!("upgrade, reinstall or remove the package jaco with {manager}"))
}

/// Returns the error for a verified binary that fails before anything is installed.
pub fn does_not_run(name: &str, host: &str, reason: &str) -> Fault {
    let message = format!("{name} does not run on {host}: {reason}; nothing was changed");
    Fault::new(ErrorCode::UpgradeFailed, message).with("gate", "start").with_host(host)
}

fn explain(name: &str, error: &Error) -> Fault {
    let hint = match error {
        Error::UnknownKey => {
            format!("if you trust its minisign.pub, copy that to {} as root", keys::DIRECTORY)
        }
        Error::Unlisted => format!("keep the archive's name, and use the {SUMS} of its release"),
        _ => "fetch the files of the release again".to_owned(),
    };
    refusal(name, error.reason(), &error.to_string()).with("hint", hint)
}

fn refusal(name: &str, reason: &str, why: &str) -> Fault {
    Fault::new(ErrorCode::UpgradeVerificationFailed, format!("{name} is refused: {why}"))
        .with("reason", reason)
}
