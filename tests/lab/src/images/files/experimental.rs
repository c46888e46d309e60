//! A PostgreSQL that only Debian experimental has.
//!
//! It needs a newer C library than the machine's, so all programs of its image come from that suite.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::Result;

use super::{ImageFiles, POSTGRES_MODULES, POSTGRES_PROGRAMS};
use crate::packages::debian_suite::unpack_packages;
use crate::run::output;

/// The programs that the scripts of the labs call.
const TOOLS: [&str; 8] = ["cat", "chown", "ln", "mktemp", "python3", "setpriv", "sleep", "stat"];

/// Their packages, and those of `ldd`.
const PACKAGES: [&str; 6] = ["bash", "coreutils", "dash", "libc-bin", "python3", "util-linux"];

impl ImageFiles {
    /// Returns PostgreSQL, Python and a shell, and the directory of PostgreSQL's programs in the image.
    pub fn experimental_postgres(version: u8) -> Result<(ImageFiles, String)> {
        let server = format!("postgresql-{version}");
        // apt would prefer the older client library of `unstable`.
        let client_library = format!("libpq5={version}*");
        let packages = [&[server.as_str(), &client_library], &PACKAGES[..]].concat();
        let root = unpack_packages(&server, "experimental", &packages)?;
        let mut image = ImageFiles::default();
        let own = format!("usr/lib/postgresql/{version}");
        let programs = POSTGRES_PROGRAMS.into_iter().chain(["pg_amcheck", "postgres"]);
        let programs = programs.map(|name| format!("{own}/bin/{name}"));
        let modules = POSTGRES_MODULES.map(|name| format!("{own}/lib/{name}"));
        for path in programs.chain(modules).chain(TOOLS.map(|name| format!("usr/bin/{name}"))) {
            image.add_with_libraries(&root, &path)?;
        }
        image.add(Path::new("bin/sh"), &root.join("usr/bin/dash"))?;
        let python = fs::read_link(root.join("usr/bin/python3"))?;
        let library = Path::new("usr/lib").join(python);
        for directory in [library, format!("usr/share/postgresql/{version}").into()] {
            image.add(&directory, &root.join(&directory))?;
        }
        Ok((image, format!("/{own}/bin")))
    }

    /// `path` is relative to `root`, whose own loader must list the libraries.
    fn add_with_libraries(&mut self, root: &Path, path: &str) -> Result<()> {
        let listed = output(Command::new("chroot").arg(root).args(["/usr/bin/ldd", path]))?;
        let libraries = listed.split_whitespace().filter_map(|word| word.strip_prefix('/'));
        for inside in libraries.chain([path]) {
            self.add(Path::new(inside), &root.join(inside))?;
        }
        Ok(())
    }
}
