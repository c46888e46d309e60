//! Images of PostgreSQL with the names, layouts and entrypoints of the published ones.

use anyhow::Result;

use super::image::Image;
use crate::lab::Lab;

/// An image of one major version. All but [`StockPostgres::Debian15`] need `micromamba`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StockPostgres {
    V13,
    /// With BusyBox, and 70 as the id of `postgres`.
    V13Alpine,
    /// With Debian's build of the server.
    Debian15,
    V18,
    V18Alpine,
    Pgvector16,
    Pgvector18,
    /// Its entrypoint runs `pg_upgrade` on the data of version 13, which stays in its old place.
    SelfUpgrading18,
}

impl StockPostgres {
    #[must_use]
    pub const fn tag(self) -> &'static str {
        match self {
            StockPostgres::V13 => "postgres:13",
            StockPostgres::V13Alpine => "postgres:13-alpine",
            StockPostgres::Debian15 => "postgres:15-bookworm",
            StockPostgres::V18 => "postgres:18",
            StockPostgres::V18Alpine => "postgres:18-alpine",
            StockPostgres::Pgvector16 => "pgvector/pgvector:pg16",
            StockPostgres::Pgvector18 => "pgvector/pgvector:pg18",
            StockPostgres::SelfUpgrading18 => "pgautoupgrade/pgautoupgrade:18",
        }
    }

    #[must_use]
    pub fn major(self) -> u8 {
        match self {
            StockPostgres::V13 | StockPostgres::V13Alpine => 13,
            StockPostgres::Debian15 => 15,
            StockPostgres::Pgvector16 => 16,
            StockPostgres::V18
            | StockPostgres::V18Alpine
            | StockPostgres::Pgvector18
            | StockPostgres::SelfUpgrading18 => 18,
        }
    }

    /// Returns the path of the image's `VOLUME`.
    #[must_use]
    pub fn volume(self) -> &'static str {
        if self.major() < 18 || self == StockPostgres::SelfUpgrading18 {
            return "/var/lib/postgresql/data";
        }
        "/var/lib/postgresql"
    }

    /// Imports the image on every host. The first use builds it.
    pub fn import(self, lab: &Lab) -> Result<()> {
        let servers: &[&str] = match self {
            StockPostgres::V13 | StockPostgres::V13Alpine => &["postgresql=13"],
            StockPostgres::Debian15 => &[],
            StockPostgres::V18 | StockPostgres::V18Alpine => &["postgresql=18"],
            StockPostgres::Pgvector16 => &["postgresql=16 pgvector"],
            StockPostgres::Pgvector18 => &["postgresql=18 pgvector"],
            StockPostgres::SelfUpgrading18 => &["postgresql=13", "postgresql=18"],
        };
        Image::stock_postgres(self.tag(), servers).import(lab)
    }
}
