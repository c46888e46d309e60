//! Checks that each compose file of the manual and the tests is valid if the last release takes it.
//!
//! Both versions run `jaco validate` without a cluster. The labs cover what only an apply can refuse.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use jaco_it::{Run, jaco_binary};
use jaco_lab::Release;

use super::markdown::{self, Item};

const WORKSPACE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

/// With fewer, the search or the release has failed, and the test would pass on nothing.
const ACCEPTED_MIN: usize = 30;

#[test]
fn no_compose_file_that_release_0_9_takes_is_refused() -> Result<()> {
    let old = Release::LAST.binary()?;
    let new = jaco_binary()?;
    let scratch = tempfile::tempdir()?;
    let mut n_accepted = 0;
    let mut compare = |file: &Path, origin: &str| -> Result<()> {
        if validate(&old, file, scratch.path())?.code == Some(0) {
            validate(&new, file, scratch.path())?.exits(0).context(origin.to_owned())?;
            n_accepted += 1;
        }
        Ok(())
    };
    for file in files_named("*.yaml")? {
        compare(Path::new(&file), &file)?;
    }
    let excerpt = scratch.path().join("compose.yaml");
    for page in files_named("*.md")? {
        for item in markdown::items(&fs::read_to_string(&page)?).context(page.clone())? {
            if let Item::Block(block) = item
                && block.language == "yaml"
            {
                fs::write(&excerpt, block.lines.join("\n"))?;
                compare(&excerpt, &format!("{page}:{}", block.line))?;
            }
        }
    }
    println!("both versions take {n_accepted} files");
    ensure!(n_accepted >= ACCEPTED_MIN, "the release takes only {n_accepted} files");
    Ok(())
}

fn files_named(pattern: &str) -> Result<Vec<String>> {
    let places = ["README.md", "docs", "tests", "xtask"];
    let mut find = Command::new("find");
    find.args(places.map(|place| Path::new(WORKSPACE).join(place))).args(["-name", pattern]);
    Ok(Run::of(&mut find)?.exits(0)?.stdout.lines().map(str::to_owned).collect())
}

/// `scratch` has neither a context nor a socket, so the program finds no cluster.
fn validate(program: &Path, file: &Path, scratch: &Path) -> Result<Run> {
    let mut command = Command::new(program);
    command.env_clear().env("JACO_CONFIG_DIR", scratch).env("JACO_SOCKET", scratch.join("none"));
    Run::of(command.args(["validate", "--name", "shop"]).arg(file))
}
