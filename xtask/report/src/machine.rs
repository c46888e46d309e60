//! The date and hardware of a measurement, without anything that identifies the host.

use std::fs::read_to_string;
use std::process::Command;

use anyhow::{Context, Result};

/// Returns a sentence with the date, CPU, memory and kernel.
pub(crate) fn describe() -> Result<String> {
    let date = Command::new("date").args(["--utc", "+%F"]).output().context("cannot start date")?;
    let cpuinfo = read_to_string("/proc/cpuinfo")?;
    let meminfo = read_to_string("/proc/meminfo")?;
    let memory = field(&meminfo, "MemTotal").context("/proc/meminfo has no MemTotal")?;
    Ok(format!(
        "Measured on {}: {}, {} cores, {:.1} GiB, Linux {}.",
        String::from_utf8_lossy(&date.stdout).trim(),
        field(&cpuinfo, "model name").unwrap_or(std::env::consts::ARCH),
        std::thread::available_parallelism()?,
        memory.trim_end_matches(" kB").parse::<f64>()? / 1_024.0 / 1_024.0,
        kernel_version(&read_to_string("/proc/sys/kernel/osrelease")?),
    ))
}

fn field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    text.lines().find_map(|line| line.strip_prefix(name)?.trim().strip_prefix(':')).map(str::trim)
}

/// Drops the local suffix of a kernel release, which may name its builder.
fn kernel_version(release: &str) -> &str {
    release.split(|c: char| !c.is_ascii_digit() && c != '.').next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_machine_is_read_from_proc() {
        assert_eq!(field("model\t: 85\nmodel name\t: Xeon\n", "model name"), Some("Xeon"));
        assert_eq!(kernel_version("6.1.0-myhost\n"), "6.1.0");
        assert!(describe().unwrap().starts_with("Measured on 2"));
    }
}
