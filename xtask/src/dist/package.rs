//! The files of a release for one processor. The scripts in `dist/packages` pack them.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use jaco_release::{FILES, LINK, Name, Version};

use super::inventory::Inventory;
use super::source::{Source, VERSION};
use super::toolchain::Toolchain;
use super::{Binary, man_page};
use crate::workspace::{empty_directory, root};

/// A kind of package.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    Archive,
    Deb,
    Rpm,
    Apk,
}

impl Format {
    pub(super) const ALL: [Self; 4] = [Self::Archive, Self::Deb, Self::Rpm, Self::Apk];

    fn script(self) -> &'static str {
        match self {
            Self::Archive => "archive.sh",
            Self::Deb => "deb.sh",
            Self::Rpm => "rpm.sh",
            Self::Apk => "apk.sh",
        }
    }

    /// Calls a function of the format's script. `common.sh` describes the variables.
    pub(super) fn call(
        self,
        function: &str,
        contents: &Path,
        package: &Path,
        variables: &[(&str, &str)],
    ) -> Result<()> {
        let scratch = tempfile::tempdir()?;
        let status = Command::new("bash")
            .args(["-c", r#". "$0/common.sh"; . "$0/$1"; "$2""#])
            .arg(root()?.join("dist/packages"))
            .args([self.script(), function])
            .current_dir(&scratch)
            .env("CONTENTS", contents)
            .env("OUTPUT", package)
            .envs(variables.iter().copied())
            .status()
            .context("cannot start bash")?;
        ensure!(status.success(), "the {function} of {} failed: {status}", package.display());
        Ok(())
    }
}

/// The directory of an archive, from which every format is made.
#[derive(Debug)]
pub(crate) struct Contents {
    pub(crate) directory: PathBuf,
    name: Name,
    source: Source,
    /// The licences of all parts, as an SPDX expression.
    licenses: String,
}

impl Contents {
    /// Creates the directory in `parent`.
    pub(crate) fn assemble(binary: &Binary, parent: &Path) -> Result<Self> {
        let printed = binary.output(&["--version"])?;
        let (path, printed) = (binary.path.display(), printed.trim());
        ensure!(printed == format!("v{VERSION}"), "{path} is {printed}, but this is v{VERSION}");
        let version = Version::parse(printed).context("the version is not semantic")?;
        let name = Name { version, processor: binary.processor };
        let (directory, source) = (parent.join(name.to_string()), Source::of_commit()?);
        let inventory = Inventory::of(&[Toolchain::of(binary.processor)?], &[])?;
        empty_directory(&directory)?;
        symlink(FILES[0], directory.join(LINK))?;
        let help = |args: &[&str]| binary.output(args);
        for file in FILES {
            let read = |from: &str| anyhow::Ok(fs::read(root()?.join(from).join(file))?);
            let content = match file {
                "jaco" => binary.content.clone(),
                "jaco.service" | "jaco.socket" => read("dist/systemd")?,
                "LICENSE" | "NOTICE" | "README.md" => read(".")?,
                "THIRD_PARTY_LICENSES" => inventory.licenses().into(),
                "jaco.spdx.json" => inventory.spdx(&source).into(),
                "jaco.bash" | "jaco.zsh" | "jaco.fish" => {
                    binary.output(&["completion", file.trim_start_matches("jaco.")])?.into()
                }
                "jaco.1" => man_page::jaco(&help, source.date())?.into(),
                "jacod.8" => man_page::jacod(&help, source.date())?.into(),
                _ => read("dist")?,
            };
            let mode = if file == FILES[0] || file.ends_with(".sh") { 0o755 } else { 0o644 };
            fs::write(directory.join(file), content)?;
            fs::set_permissions(directory.join(file), Permissions::from_mode(mode))?;
        }
        Ok(Self { directory, name, source, licenses: inventory.expression() })
    }

    pub(super) fn file_name(&self, format: Format) -> String {
        let (arch, machine) = (self.name.processor.as_str(), self.name.processor.machine());
        match format {
            Format::Archive => self.name.file(),
            Format::Deb => format!("jaco_{VERSION}_{arch}.deb"),
            Format::Rpm => format!("jaco-{VERSION}-1.{machine}.rpm"),
            Format::Apk => format!("jaco_{VERSION}_{machine}.apk"),
        }
    }

    /// Makes the package in the directory `packages`.
    pub(crate) fn pack(&self, format: Format, packages: &Path) -> Result<()> {
        self.call(format, "build", packages)
    }

    /// Reads the package with the tools that its users have.
    pub(super) fn check(&self, format: Format, packages: &Path) -> Result<()> {
        if format == Format::Archive {
            let file = self.file_name(format);
            jaco_release::unpack(&fs::read(packages.join(&file))?).context(file)?;
        }
        self.call(format, "check", packages)
    }

    fn call(&self, format: Format, function: &str, packages: &Path) -> Result<()> {
        let variables = [
            ("VERSION", VERSION),
            ("ARCH", self.name.processor.as_str()),
            ("MACHINE", self.name.processor.machine()),
            ("LICENSES", &self.licenses),
            ("SOURCE_DATE_EPOCH", &self.source.epoch),
        ];
        format.call(function, &self.directory, &packages.join(self.file_name(format)), &variables)
    }
}
