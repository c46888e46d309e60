//! The version, commit and date that a release carries.

use std::env;
use std::process::Command;

use anyhow::{Context, Result};
use jaco_lab::output;

use crate::workspace::root;

/// The version of the workspace, without a leading `v`.
pub(super) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The sources of a build.
#[derive(Debug)]
pub(super) struct Source {
    /// The short hash, with `-dirty` if the sources differ from that commit.
    pub(super) commit: String,
    /// Seconds since 1970.
    pub(super) epoch: String,
    /// The same time in RFC 3339.
    pub(super) time: String,
}

impl Source {
    /// Dates the build by the clock.
    pub(super) fn today() -> Result<Self> {
        Self::at("now")
    }

    /// Dates the build by `SOURCE_DATE_EPOCH` or the commit, so that it can be repeated.
    pub(super) fn of_commit() -> Result<Self> {
        match env::var("SOURCE_DATE_EPOCH").ok().or(git(&["log", "-1", "--format=%ct"])?) {
            Some(epoch) => Self::at(&format!("@{epoch}")).context("SOURCE_DATE_EPOCH"),
            None => Self::today(),
        }
    }

    fn at(date: &str) -> Result<Self> {
        let printed = output(Command::new("date").args(["--utc", "--date", date, "+%s %FT%TZ"]))?;
        let (epoch, time) = printed.trim().split_once(' ').context("date printed no time")?;
        let commit = git(&["describe", "--always", "--dirty", "--abbrev=8", "--exclude=*"])?;
        let commit = commit.unwrap_or_else(|| "unknown".to_owned());
        Ok(Self { commit, epoch: epoch.to_owned(), time: time.to_owned() })
    }

    pub(super) fn date(&self) -> &str {
        self.time.split_once('T').map_or(&self.time, |(date, _)| date)
    }
}

/// Returns git's output, or `None` in an archive of the sources, which has no history.
fn git(args: &[&str]) -> Result<Option<String>> {
    let printed = output(Command::new("git").current_dir(root()?).args(args));
    Ok(printed.ok().map(|text| text.trim().to_owned()))
}
