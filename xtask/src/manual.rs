//! `cargo xtask manual`: builds a web site with search from the pages of the repository.
//!
//! The pages are written to be read in the repository. mdBook gets a copy of them with a table of
//! contents, and without the links that would lead nowhere on the site.

mod built;
mod contents;
mod links;
mod sources;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use anyhow::{Context, Result};
use argh::FromArgs;
use jaco_lab::output;

use crate::workspace::{cargo, empty_directory, root, step, target_dir};
use sources::Sources;

const MDBOOK_VERSION: &str = "0.5.2";

/// Build the manual as a web site with search, which also works from a file.
#[derive(Debug, Default, FromArgs)]
#[argh(
    subcommand,
    name = "manual",
    note = "Open target/manual/index.html. The first run installs mdBook."
)]
pub(crate) struct Manual {
    /// the address under which the source files can be read; without it, links to them become text
    #[argh(option)]
    source_url: Option<String>,
}

impl Manual {
    pub(crate) fn run(self) -> Result<ExitCode> {
        self.build().map(|()| ExitCode::SUCCESS)
    }

    pub(crate) fn build(self) -> Result<()> {
        let target = target_dir()?;
        let (book, site) = (target.join("manual-sources"), target.join("manual"));
        self.copy_into(&book)?;
        let mut build = Command::new(mdbook()?);
        step("build the manual", build.arg("build").arg(&book).arg("--dest-dir").arg(&site))?;
        built::check_links(&site)?;
        println!("{}", site.join("index.html").display());
        Ok(())
    }

    fn copy_into(&self, book: &Path) -> Result<()> {
        let sources = Sources::read(root()?)?;
        empty_directory(book)?;
        write(&book.join("book.toml"), include_str!("manual/book.toml"))?;
        write(&book.join("manual.css"), include_str!("manual/manual.css"))?;
        let copies = book.join("src");
        write(&copies.join("SUMMARY.md"), contents::summary(&sources.pages)?)?;
        for (path, text) in &sources.pages {
            let page = links::adapt(path, text, &sources, self.source_url.as_deref());
            write(&copies.join(path), page + &sources.listings(path))?;
        }
        for (path, content) in &sources.attachments {
            write(&copies.join(path), content)?;
        }
        Ok(())
    }
}

fn write(path: &Path, content: impl AsRef<[u8]>) -> Result<()> {
    fs::create_dir_all(path.parent().context("a file needs a directory")?)?;
    fs::write(path, content).with_context(|| format!("cannot write {}", path.display()))
}

/// Returns mdBook, from conda-forge if that is at hand, because cargo compiles it for minutes.
fn mdbook() -> Result<PathBuf> {
    let directory = target_dir()?.join(format!("tools/mdbook-{MDBOOK_VERSION}"));
    let program = directory.join("bin/mdbook");
    if program.is_file() {
        return Ok(program);
    }
    let mut install;
    if output(Command::new("micromamba").arg("--version")).is_ok() {
        install = Command::new("micromamba");
        install.args([
            "create",
            "--yes",
            "--quiet",
            "--override-channels",
            "--channel=conda-forge",
        ]);
        install.arg(format!("mdbook={MDBOOK_VERSION}")).arg("--prefix");
    } else {
        install = cargo(["install", "--locked", "mdbook", "--version", MDBOOK_VERSION])?;
        install.args(["--no-default-features", "--features=search", "--root"]);
    }
    step("install mdBook", install.arg(directory))?;
    Ok(program)
}
