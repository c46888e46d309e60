//! The run in which a WAL receiver reaches PostgreSQL under `AppArmor`. The steps are in `apparmor.sh`.

use std::fs;
use std::path::Path;

use anyhow::Result;
use jaco_lab::{ImageFiles, Release};

use super::debian::{Base, Debian};
use super::packages::System;

/// The filter that selects this run.
pub(super) const RUN: &str = "apparmor";

/// Returns true if all steps passed.
pub(super) fn test(cache: &Path, system: &System) -> Result<bool> {
    let script = include_str!("apparmor.sh");
    let guest = Debian::stage(cache, system, &Base::PLAIN, Release::FIRST, script)?;
    let texts = [("password", "unused"), ("docker-entrypoint-initdb.d/empty.sql", "")];
    let image = ImageFiles::default().into_postgres_image(&texts, "postgres:15")?;
    fs::write(guest.root.join("opt/postgres.tar"), image)?;
    guest.boot(&[RUN])
}
