//! The run in which a WAL receiver reaches PostgreSQL under `AppArmor`. The steps are in `apparmor.sh`.

use std::path::Path;

use anyhow::Result;

use super::debian::{Base, Debian};
use super::packages::System;

/// The filter that selects this run.
pub(super) const RUN: &str = "apparmor";

/// Returns true if all steps passed.
pub(super) fn test(cache: &Path, system: &System) -> Result<bool> {
    let script = include_str!("apparmor.sh");
    Debian::stage_with_postgres(cache, system, &Base::PLAIN, script)?.boot(&[RUN])
}
