//! `cargo xtask test --kernel`: tests that need kernel features which the host may lack.
//!
//! A guest boots Debian's kernel in qemu without hardware virtualisation, so it runs anywhere. Its
//! only file system is an initramfs with the ordinary test binaries. Packages are unpacked below
//! the target directory, not installed. A second guest, a full Debian, tests the systemd unit,
//! the deb, security modules and file systems. A third one cuts the power of a standby, and three
//! Debians form a cluster that reboots.

mod apparmor;
mod cpio;
mod deb;
mod debian;
mod file_systems;
mod guest;
mod initramfs;
mod luks;
mod packages;
mod plan;
mod power_cut;
mod reboots;
mod report;
mod selinux;
mod systemd;

use std::path::Path;

use anyhow::{Result, ensure};

use crate::workspace::target_dir;

/// One boot of a guest, or several on one disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Guest {
    Drivers,
    Systemd,
    Stops,
    Deb,
    Luks,
    AppArmor,
    SeLinux,
    FileSystems,
    PowerCut,
    PowerCutInSync,
    Reboots,
}

impl Guest {
    const ALL: [Self; 11] = [
        Self::Drivers,
        Self::Systemd,
        Self::Stops,
        Self::Deb,
        Self::Luks,
        Self::AppArmor,
        Self::SeLinux,
        Self::FileSystems,
        Self::PowerCut,
        Self::PowerCutInSync,
        Self::Reboots,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Drivers => "drivers",
            Self::Systemd => systemd::RUN,
            Self::Stops => systemd::STOPS_RUN,
            Self::Deb => deb::RUN,
            Self::Luks => luks::RUN,
            Self::AppArmor => apparmor::RUN,
            Self::SeLinux => selinux::RUN,
            Self::FileSystems => file_systems::RUN,
            Self::PowerCut => power_cut::RUN,
            Self::PowerCutInSync => power_cut::sync::RUN,
            Self::Reboots => reboots::RUN,
        }
    }

    pub(crate) fn is_selected_by(self, filters: &[String]) -> bool {
        let has_selected_tests = self == Self::Drivers && !filters_of_drivers(filters).is_empty();
        filters.is_empty() || has_selected_tests || filters.iter().any(|name| name == self.name())
    }

    pub(crate) fn test(self, filters: &[String]) -> Result<()> {
        jaco_lab::ensure_tools()?;
        jaco_lab::ensure_test_tools()?;
        let cache = target_dir()?.join("kernel");
        println!("==> unpack qemu and a kernel");
        let system = packages::fetch(&cache)?;
        let has_passed = match self {
            Self::Drivers => drivers(&cache, &system, &filters_of_drivers(filters))?,
            Self::Systemd => systemd::test(&cache, &system)?,
            Self::Stops => systemd::test_stops(&cache, &system)?,
            Self::Deb => deb::test(&cache, &system)?,
            Self::Luks => luks::test(&cache, &system)?,
            Self::AppArmor => apparmor::test(&cache, &system)?,
            Self::SeLinux => selinux::test(&cache, &system)?,
            Self::FileSystems => file_systems::test(&cache, &system)?,
            Self::PowerCut => return power_cut::test(&cache, &system),
            Self::PowerCutInSync => return power_cut::sync::test(&cache, &system),
            Self::Reboots => return reboots::test(&cache, &system),
        };
        ensure!(has_passed, "a test in the guest has failed");
        Ok(())
    }
}

/// Returns the filters that name no guest. They select runs or tests of the drivers.
fn filters_of_drivers(filters: &[String]) -> Vec<String> {
    let names_guest = |filter: &str| Guest::ALL.iter().any(|guest| guest.name() == filter);
    filters.iter().filter(|filter| !names_guest(filter)).cloned().collect()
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
