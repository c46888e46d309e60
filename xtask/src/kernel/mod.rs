//! `cargo xtask test --kernel`: tests that need what the kernel of this machine may not have.
//!
//! A guest boots Debian's kernel in qemu, without virtualisation of the processor, so it runs
//! anywhere. Its whole system is an initial RAM disk with the test binaries that an ordinary run
//! has too. Nothing is installed: packages are unpacked below the target directory. A second
//! guest is a whole Debian, for the installed unit.

mod archive;
mod guest;
mod image;
mod packages;
mod plan;
mod report;
mod systemd;

use std::path::Path;
use std::process::ExitCode;

use anyhow::Result;

use crate::run::target_dir;

/// Boots the guest and runs the tests in it; `filters` as for other tests.
pub(crate) fn test(filters: &[String]) -> Result<ExitCode> {
    jaco_lab::ensure_tools()?;
    let cache = target_dir()?.join("kernel");
    println!("==> unpack qemu and a kernel");
    let system = packages::fetch(&cache)?;
    let others: Vec<String> = filters.iter().filter(|it| *it != systemd::RUN).cloned().collect();
    let mut is_good = true;
    if filters.is_empty() || !others.is_empty() {
        is_good &= drivers(&cache, &system, &others)?;
    }
    if filters.is_empty() || others != filters {
        is_good &= systemd::test(&cache, &system)?;
    }
    Ok(if is_good { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Runs the test binaries of the drivers, and tells whether they passed.
fn drivers(cache: &Path, system: &packages::System, filters: &[String]) -> Result<bool> {
    println!("==> build the tests of the kernel");
    let runs = plan::runs(filters)?;
    println!("==> pack the guest");
    let image = image::pack(cache, system, &runs)?;
    let log = cache.join("serial.log");
    println!("==> test in the guest; it is slow, see {}", log.display());
    let report = guest::boot(&log, system, guest::Root::Memory(&image))?;
    Ok(report.conclude(&runs.iter().map(|run| run.name).collect::<Vec<_>>()))
}
