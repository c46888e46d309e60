//! Real applications, with their usual compose files and in images laid out like the official ones.
//!
//! A [`User`] writes to one, and afterwards asks it for its [`Rows`]. The recipes, compose files and
//! the user's script are in `applications/`. They are read at run time, so a change needs no build.

mod image;
mod rows;
mod stock_postgres;
mod user;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

pub use rows::{Findings, Rows};
pub use stock_postgres::StockPostgres;
pub use user::User;

use crate::hosts::host::Host;
use crate::lab::Lab;
use image::Image;

/// An application with its database. Gitea needs `micromamba`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Application {
    /// With MariaDB, and a named volume for each.
    WordPress,
    /// With a named volume for each.
    GiteaWithPostgres,
    /// All data is in the project's directory `./gitea`.
    GiteaWithSqlite,
}

impl Application {
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Application::WordPress => "wordpress",
            Application::GiteaWithPostgres => "gitea-postgres",
            Application::GiteaWithSqlite => "gitea-sqlite",
        }
    }

    /// Returns the compose file, which has no keys of JACO.
    pub fn compose(self) -> Result<String> {
        read(&source(&format!("compose/{}.yaml", self.name())))
    }

    /// Returns the services, which all have data. The first one answers the user.
    #[must_use]
    pub fn services(self) -> &'static [&'static str] {
        match self {
            Application::WordPress => &["wordpress", "db"],
            Application::GiteaWithPostgres => &["server", "db"],
            Application::GiteaWithSqlite => &["server"],
        }
    }

    /// Imports the images on every host. The first use builds them.
    pub fn import(self, lab: &Lab) -> Result<()> {
        let images: &[Image] = match self {
            Application::WordPress => &[Image::WORDPRESS, Image::MARIADB],
            Application::GiteaWithPostgres => &[Image::GITEA, Image::POSTGRES],
            Application::GiteaWithSqlite => &[Image::GITEA],
        };
        images.iter().try_for_each(|image| image.import(lab))
    }

    /// Returns true if the write with this number creates a repository, as the user's script has it.
    #[must_use]
    pub fn creates_repository(self, number: u64) -> bool {
        self != Application::WordPress && number.is_multiple_of(10)
    }
}

/// Lets the programs of a service's container check its data: `mariadb-check`, `pg_amcheck`, SQLite's
/// `integrity_check`, `git fsck`, or the digests of WordPress's own files.
pub fn check_data(host: &Host, container: &str) -> Result<()> {
    host.exec_between_pauses(container, &["/lab/check.sh"]).map(drop)
}

fn source(name: &str) -> PathBuf {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/src/applications")).join(name)
}

fn read(path: &Path) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
}
