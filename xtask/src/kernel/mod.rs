//! `cargo xtask test --kernel`: tests that need kernel features which the host may lack.
//!
//! A guest boots Debian's kernel in qemu without hardware virtualisation, so it runs anywhere. Its
//! only file system is an initramfs with the ordinary test binaries. Packages are unpacked below
//! the target directory, not installed. A second guest, a full Debian, tests the systemd unit,
//! the deb and the recipe for an encrypted disk. A third one cuts the power of a standby.

mod cpio;
mod deb;
mod debian;
mod guest;
mod initramfs;
mod luks;
mod packages;
mod plan;
mod power_cut;
mod report;
mod systemd;

use std::path::Path;
use std::process::ExitCode;

use anyhow::Result;

use crate::workspace::target_dir;

pub(crate) use power_cut::RUN as POWER_CUT;

/// Runs the tests in the guests. `filters` select runs or tests by name.
pub(crate) fn test(filters: &[String]) -> Result<ExitCode> {
    jaco_lab::ensure_tools()?;
    jaco_lab::ensure_test_tools()?;
    let cache = target_dir()?.join("kernel");
    println!("==> unpack qemu and a kernel");
    let system = packages::fetch(&cache)?;
    let own_guests = [systemd::RUN, systemd::STOPS_RUN, deb::RUN, luks::RUN, power_cut::RUN];
    let is_other = |filter: &&String| !own_guests.contains(&filter.as_str());
    let others: Vec<String> = filters.iter().filter(is_other).cloned().collect();
    let is_selected = |run| filters.is_empty() || filters.iter().any(|filter| filter == run);
    let mut is_success = true;
    if filters.is_empty() || !others.is_empty() {
        is_success &= drivers(&cache, &system, &others)?;
    }
    if is_selected(systemd::RUN) {
        is_success &= systemd::test(&cache, &system)?;
    }
    if is_selected(systemd::STOPS_RUN) {
        is_success &= systemd::test_stops(&cache, &system)?;
    }
    if is_selected(deb::RUN) {
        is_success &= deb::test(&cache, &system)?;
    }
    if is_selected(luks::RUN) {
        is_success &= luks::test(&cache, &system)?;
    }
    if is_selected(power_cut::RUN) {
        power_cut::test(&cache, &system)?;
    }
    Ok(if is_success { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Runs the drivers' test binaries and returns true if they passed.
fn drivers(cache: &Path, system: &packages::System, filters: &[String]) -> Result<bool> {
    println!("==> build the tests of the kernel");
    let runs = plan::runs(filters)?;
    println!("==> pack the guest");
    let image = initramfs::pack(cache, system, &runs)?;
    let log = cache.join("serial.log");
    println!("==> test in the guest; it is slow, see {}", log.display());
    let report = guest::boot(&log, system, guest::Root::Memory(&image))?;
    Ok(report.print_results(&runs.iter().map(|run| run.name).collect::<Vec<_>>()))
}
