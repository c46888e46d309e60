//! The run with `SELinux` in enforcing mode, under Debian's policy. The steps are in `selinux.sh`.

use std::path::Path;

use anyhow::Result;

use super::debian::{Base, Debian};
use super::packages::System;

/// The filter that selects this run.
pub(super) const RUN: &str = "selinux";

const BASE: Base = Base {
    name: "debian-selinux",
    extra_packages: &["selinux-policy-default", "policycoreutils", "udev"],
    kernel_arguments: "security=selinux",
    ..Base::PLAIN
};

/// Returns true if all steps passed. The first boot is permissive, and labels the files.
pub(super) fn test(cache: &Path, system: &System) -> Result<bool> {
    let script = include_str!("selinux.sh");
    Debian::stage_with_postgres(cache, system, &BASE, script)?.boot(&["label", RUN])
}
