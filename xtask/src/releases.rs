//! Chooses the earlier releases against which the tests run.
//!
//! Building a release takes minutes, so a plain run builds only the latest. The runner counts the
//! tests of the others as skipped; none passes without having run.

use anyhow::Result;
use jaco_lab::Release;

/// The earlier releases, divided for one run of the tests.
#[derive(Debug)]
pub(crate) struct Releases {
    used: Vec<Release>,
    skipped: Vec<Release>,
}

impl Releases {
    /// Uses the releases whose binaries are at hand, and the latest if it can be built. With
    /// `needs_all`, a release that cannot be had is an error later.
    pub(crate) fn choose(needs_all: bool) -> Result<Releases> {
        let mut releases = Releases { used: Vec::new(), skipped: Vec::new() };
        for release in Release::ALL {
            let is_built = release == Release::LATEST && release.can_be_built()?;
            if needs_all || is_built || release.is_at_hand()? {
                releases.used.push(release);
            } else {
                releases.skipped.push(release);
            }
        }
        Ok(releases)
    }

    /// Returns the words that name the tests to skip.
    pub(crate) fn skipped_tests(&self) -> Vec<&'static str> {
        self.skipped.iter().map(|release| release.test_word).collect()
    }

    /// Unpacks or builds the binaries, which would take a test past its time limit.
    pub(crate) fn prepare(&self) -> Result<()> {
        println!("==> prepare the earlier releases");
        for Release { version, .. } in &self.skipped {
            println!("skipping the tests with {version}; `cargo xtask test --releases` runs them");
        }
        self.used.iter().try_for_each(|release| release.binary().map(drop))
    }
}
