//! Makes releases with tar and minisign, and binaries whose daemon or proxy fails.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, bail};
use jaco_lab::symbols_of;
use tempfile::TempDir;

use crate::{Run, jaco_binary};

/// The files beside the binary. Released binaries expect exactly these in every later archive.
const FILES: &str = "jaco.service jaco.socket jacod.yaml install.sh uninstall.sh LICENSE NOTICE \
    README.md THIRD_PARTY_LICENSES jaco.spdx.json jaco.bash jaco.zsh jaco.fish jaco.1 jacod.8";

/// The address at which the suite `install` serves a release.
pub const LAB_URL: &str = "https://releases.test/jaco";

/// The variable that names the directory of that release.
pub const PACKAGES_VARIABLE: &str = "JACO_TEST_PACKAGES";

/// x86-64 code for an illegal instruction.
pub const CRASH: &[u8] = &[0x0f, 0x0b];

/// x86-64 code that calls pause(2) for ever.
pub const HANG: &[u8] = &[0xb8, 34, 0, 0, 0, 0x0f, 0x05, 0xeb, 0xf7];

/// A directory with a key pair, and the releases that were signed with it.
#[derive(Debug)]
pub struct Publisher(TempDir);

impl Publisher {
    pub fn new() -> Result<Publisher> {
        let publisher = Publisher(tempfile::tempdir()?);
        publisher.run("minisign -G -W -p minisign.pub -s secret")?;
        Ok(publisher)
    }

    #[must_use]
    pub fn dir(&self) -> &Path {
        self.0.path()
    }

    /// Packs `binary` as the archive `name`, in a new directory, and returns its path. The shell
    /// command `before` runs among the files before they are packed, and `after` beside the signed
    /// `$ARCHIVE`.
    pub fn publish(&self, name: &str, binary: &Path, before: &str, after: &str) -> Result<String> {
        let binary = binary.display();
        self.run(&format!(
            "cd $(mktemp -d -p .); ARCHIVE={name}.tar.gz; mkdir {name}
            (cd {name}; cp {binary} jaco; ln -s jaco jacod; touch {FILES}; {before})
            tar -c {name} | gzip -1 >$ARCHIVE; rm -r {name}
            sha256sum $ARCHIVE >SHA256SUMS; minisign -S -s ../secret -m SHA256SUMS >&2; {after}
            realpath $ARCHIVE"
        ))
    }

    /// Copies `stripped`, which is today's binary, with `code` at the start of its daemon. Returns
    /// the flags that pass the copy to an upgrade.
    pub fn with_daemon(&self, stripped: &Path, code: &[u8]) -> Result<String> {
        self.bare(&self.patch(stripped, "jaco_daemon5serve3run", code)?)
    }

    /// Like [`Publisher::with_daemon`] for the start of its proxy. Returns the path of the copy.
    pub fn with_proxy(&self, stripped: &Path, code: &[u8]) -> Result<PathBuf> {
        self.patch(stripped, "jaco_daemon13proxy_process3run", code)
    }

    /// Writes `code` over the function whose mangled name ends with `symbol`, in a copy.
    fn patch(&self, stripped: &Path, symbol: &str, code: &[u8]) -> Result<PathBuf> {
        let copy = tempfile::NamedTempFile::new_in(self.dir())?.into_temp_path().keep()?;
        fs::copy(stripped, &copy)?;
        let symbols = symbols_of(&jaco_binary()?);
        let copy_path = copy.display();
        let numbers = self.run(&format!(
            "nm --no-sort {} | awk '/{symbol}(17h[0-9a-f]*E)?$/ {{ print $1 }}'
            objdump -h {copy_path} | awk '$2 == \".text\" {{ print $4, $6 }}'",
            symbols.display()
        ))?;
        let numbers = numbers.split_whitespace().map(|hex| u64::from_str_radix(hex, 16));
        let [function, text, offset] = numbers.collect::<Result<Vec<_>, _>>()?[..] else {
            bail!("{} lacks the symbol {symbol}; use a development build", symbols.display());
        };
        fs::File::options()
            .write(true)
            .open(&copy)?
            .write_all_at(code, function - text + offset)?;
        Ok(copy)
    }

    /// Returns the flags that pass a bare binary to an upgrade.
    pub fn bare(&self, binary: &Path) -> Result<String> {
        let binary = binary.display();
        Ok(format!(
            "--file {binary} --sha256 {}",
            self.run(&format!("sha256sum <{binary} | cut -c-64"))?
        ))
    }

    fn run(&self, script: &str) -> Result<String> {
        let mut shell = Command::new("sh");
        let run = Run::of(shell.current_dir(self.dir()).args(["-ec", script]))?;
        Ok(run.exits(0)?.stdout.trim().to_owned())
    }
}
