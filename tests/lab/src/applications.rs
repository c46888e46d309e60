//! Real applications, with their usual compose files and in images laid out like the official ones.
//!
//! A [`User`] writes to one, and afterwards asks it for its [`Rows`]. The recipes, compose files and
//! the user's script are in `applications/`. They are read at run time, so a change needs no build.

mod image;
mod release;
mod rows;
mod stock_postgres;
mod user;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

pub use release::BadRelease;
pub use rows::{Findings, Rows};
pub use stock_postgres::StockPostgres;
pub use user::{User, ledger_load_command};

use crate::hosts::engine_release::EngineRelease;
use crate::hosts::host::Host;
use crate::lab::Lab;
use image::Image;

/// An application with its database. Gitea, MySQL and MongoDB need `micromamba`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Application {
    /// With MariaDB, and a named volume for each.
    WordPress,
    /// With a named volume for each.
    GiteaWithPostgres,
    /// All data is in the project's directory `./gitea`.
    GiteaWithSqlite,
    /// With MySQL and its binary log.
    MediaWiki,
    /// A small server without data in front of MongoDB.
    MongoDb,
    /// A small server with PostgreSQL and Redis. It shares a volume with a worker, which has 30,000
    /// files and a growing log.
    LikeNextcloud,
    /// The same services, with a growing file of 100 MB and healthchecks every 5 minutes.
    LikeImmich,
    /// With PostgreSQL, a volume for its uploads, and a job that migrates.
    Django,
    /// The same with four processes, behind a PgBouncer with its default settings.
    DjangoWithPgBouncer,
}

impl Application {
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Application::WordPress => "wordpress",
            Application::GiteaWithPostgres => "gitea-postgres",
            Application::GiteaWithSqlite => "gitea-sqlite",
            Application::MediaWiki => "mediawiki",
            Application::MongoDb => "mongodb",
            Application::LikeNextcloud => "nextcloud",
            Application::LikeImmich => "immich",
            Application::Django => "django",
            Application::DjangoWithPgBouncer => "django-pgbouncer",
        }
    }

    /// Returns the compose file, which has no keys of JACO.
    pub fn compose(self) -> Result<String> {
        read(&source(&format!("compose/{}.yaml", self.name())))
    }

    /// Returns the services with data. The first one has the script that installs the application.
    #[must_use]
    pub fn services(self) -> &'static [&'static str] {
        match self {
            Application::WordPress => &["wordpress", "db"],
            Application::GiteaWithPostgres => &["server", "db"],
            Application::GiteaWithSqlite => &["server"],
            Application::MediaWiki => &["mediawiki", "db"],
            Application::MongoDb => &["db"],
            Application::LikeNextcloud | Application::LikeImmich => {
                &["server", "worker", "db", "redis"]
            }
            Application::Django | Application::DjangoWithPgBouncer => &["web", "db"],
        }
    }

    /// Returns the release of Docker Engine for its hosts.
    pub fn engine(self) -> Result<EngineRelease> {
        let usual = EngineRelease::usual()?;
        // Before release 25, which has `start_interval`, the first healthcheck would take 5 minutes.
        Ok(if self == Application::LikeImmich { usual.max(EngineRelease::V28) } else { usual })
    }

    #[must_use]
    pub fn has_postgres(self) -> bool {
        let images = self.images();
        images.contains(&Image::POSTGRES) || images.contains(&Image::STOCK_POSTGRES_13)
    }

    #[must_use]
    pub fn is_gitea(self) -> bool {
        self.images().contains(&Image::GITEA)
    }

    /// Returns the tag of the application's own image.
    #[must_use]
    pub fn image(self) -> &'static str {
        self.images()[0].tag()
    }

    /// Imports the images on every host. The first use builds them.
    pub fn import(self, lab: &Lab) -> Result<()> {
        self.images().iter().try_for_each(|image| image.import(lab))
    }

    /// Returns the application's own image, and then those of its databases.
    fn images(self) -> &'static [Image] {
        match self {
            Application::WordPress => &[Image::WORDPRESS, Image::MARIADB],
            Application::GiteaWithPostgres => &[Image::GITEA, Image::POSTGRES],
            Application::GiteaWithSqlite => &[Image::GITEA],
            Application::MediaWiki => &[Image::MEDIAWIKI, Image::MYSQL],
            Application::MongoDb => &[Image::UPLOADS, Image::MONGO],
            Application::LikeNextcloud | Application::LikeImmich => {
                &[Image::UPLOADS, Image::POSTGRES, Image::REDIS]
            }
            Application::Django => &[Image::DJANGO, Image::POSTGRES],
            Application::DjangoWithPgBouncer => {
                &[Image::DJANGO, Image::STOCK_POSTGRES_13, Image::PGBOUNCER]
            }
        }
    }

    /// Returns true if the write with this number creates a repository, as the user's script has it.
    #[must_use]
    pub fn creates_repository(self, number: u64) -> bool {
        self.is_gitea() && number.is_multiple_of(10)
    }
}

/// Lets the programs of a service's container check its data, such as `pg_amcheck`, `git fsck` or
/// MongoDB's `validate`. The image's `check.sh` has them.
pub fn check_data(host: &Host, container: &str) -> Result<()> {
    host.exec_between_pauses(container, &["/lab/check.sh"]).map(drop)
}

fn source(name: &str) -> PathBuf {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/src/applications")).join(name)
}

fn read(path: &Path) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
}
