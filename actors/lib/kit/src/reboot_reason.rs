//! Finds out whether this host has updates that take effect only with a reboot.
//!
//! Ubuntu and `unattended-upgrades` write `/run/reboot-required`. A plain Debian and RHEL do not, so the
//! kernels in `/boot` count too. Each reason ends with a reboot, whichever kernel the host then starts.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Returns the reason why this host wants a reboot. A file that cannot be read gives no reason.
pub fn reboot_reason() -> Option<String> {
    reason_below(Path::new("/"))
}

fn reason_below(root: &Path) -> Option<String> {
    if root.join("run/reboot-required").is_file() {
        return Some("/run/reboot-required exists".to_owned());
    }
    new_kernel(root).map(|version| format!("kernel {version} was installed after the boot"))
}

/// Returns the newest kernel that has arrived since the boot, unless it is older than the running one.
/// The running version counts, because an update may replace a kernel under its name.
fn new_kernel(root: &Path) -> Option<String> {
    let running = numbers(&fs::read_to_string(root.join("proc/sys/kernel/osrelease")).ok()?);
    let statistics = fs::read_to_string(root.join("proc/stat")).ok()?;
    let boot_time = statistics.lines().find_map(|line| line.strip_prefix("btime "))?;
    let boot_time: i64 = boot_time.parse().ok()?;
    let mut versions = Vec::new();
    for file in fs::read_dir(root.join("boot")).ok()?.flatten() {
        let name = file.file_name().to_string_lossy().into_owned();
        let Some(version) = name.strip_prefix("vmlinuz-") else { continue };
        // Arch and Alpine name a kernel without its version, as in `vmlinuz-lts`.
        let is_older = !numbers(version).is_empty() && numbers(version) < running;
        // A package sets the time of modification to that of its build.
        let is_new = file.metadata().is_ok_and(|metadata| metadata.ctime() > boot_time);
        if is_new && !is_older {
            versions.push(version.to_owned());
        }
    }
    versions.into_iter().max_by_key(|version| numbers(version))
}

fn numbers(version: &str) -> Vec<u64> {
    let runs = version.split(|character: char| !character.is_ascii_digit());
    runs.filter_map(|digits| digits.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG_AGO: u64 = 1;
    const AFTER_ALL_FILES: u64 = 1 << 40;

    fn reason(boot_time: u64, files: &[&str]) -> Option<String> {
        let root = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        };
        write("proc/sys/kernel/osrelease", "6.1.0-9-amd64\n");
        write("proc/stat", &format!("cpu 1 2\nbtime {boot_time}\n"));
        files.iter().for_each(|path| write(path, ""));
        reason_below(root.path())
    }

    #[test]
    fn the_file_of_the_distribution_is_a_reason() {
        assert_eq!(reason(LONG_AGO, &[]), None);
        assert!(reason(LONG_AGO, &["run/reboot-required"]).is_some());
    }

    #[test]
    fn a_kernel_that_came_after_the_boot_is_a_reason_unless_it_is_older() {
        let both = ["boot/vmlinuz-6.1.0-9-amd64", "boot/vmlinuz-6.1.0-10-amd64"];
        let wanted = "kernel 6.1.0-10-amd64 was installed after the boot";
        assert_eq!(reason(LONG_AGO, &both).unwrap(), wanted);
        assert!(reason(LONG_AGO, &both[..1]).is_some());
        assert!(reason(LONG_AGO, &["boot/vmlinuz-lts"]).is_some());
        let others = ["boot/vmlinuz-6.1.0-8-amd64", "boot/vmlinuz-0-rescue-7a", "boot/config-7.0"];
        assert_eq!(reason(LONG_AGO, &others), None);
    }

    #[test]
    fn a_kernel_that_the_last_boot_has_passed_over_is_no_reason() {
        assert_eq!(reason(AFTER_ALL_FILES, &["boot/vmlinuz-6.1.0-10-amd64"]), None);
    }
}
