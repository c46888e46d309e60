//! New images of an application that damage its data. `releases/NAME/Dockerfile` has a stage for each.

use anyhow::{Context, Result};

use super::{Application, source};
use crate::hosts::host::Host;

/// A bad release of WordPress or Django. Each leaves a site that still takes uploads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BadRelease {
    /// Its migration drops the column of the captions, and it serves the site without them.
    DropsColumn,
    /// Its migration empties the captions, and then fails.
    FailsHalfway,
    /// It compresses the uploads under other names, and then crashes.
    ConvertsFiles,
}

impl BadRelease {
    pub const ALL: [BadRelease; 3] =
        [BadRelease::DropsColumn, BadRelease::FailsHalfway, BadRelease::ConvertsFiles];

    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            BadRelease::DropsColumn => "drops-column",
            BadRelease::FailsHalfway => "fails-halfway",
            BadRelease::ConvertsFiles => "converts-files",
        }
    }

    /// Returns words of the complaint that [`Rows`](super::Rows) has for a damaged write.
    #[must_use]
    pub fn symptom(self) -> &'static str {
        match self {
            BadRelease::DropsColumn | BadRelease::FailsHalfway => "lacks its caption",
            BadRelease::ConvertsFiles => ": 404 ",
        }
    }

    /// Builds the image on a host that has the application, and returns `compose` with that image.
    pub fn build(self, application: Application, host: &Host, compose: &str) -> Result<String> {
        let usual = application.image();
        let tag = format!("{usual}-{}", self.name());
        let directory = source("releases").join(application.name());
        let directory = directory.to_str().context("the path of the checkout")?;
        host.run_docker(&["build", "--target", self.name(), "--tag", &tag, directory])?;
        Ok(compose.replace(usual, &tag))
    }
}
