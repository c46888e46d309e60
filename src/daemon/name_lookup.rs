//! Keeps the static binary from loading the name service modules of another glibc.
//!
//! A static glibc has the sources `files` and `dns` built in. It loads any other source of
//! nsswitch.conf(5) from the host, which can crash the process unless both have the same glibc.

use crate::sys;
use std::process::Command;

/// Limits lookups to the sources that are safe here. Call it before the first thread starts.
pub fn restrict_name_lookup() {
    if !cfg!(target_feature = "crt-static") {
        return;
    }
    // A user is looked up only for the home directory, if `HOME` is not set.
    sys::set_lookup_sources(c"passwd", c"files");
    // A file that cannot be read gives glibc no module either.
    let config = std::fs::read("/etc/nsswitch.conf").unwrap_or_default();
    if needs_module(&String::from_utf8_lossy(&config)) && !host_has_same_glibc() {
        sys::set_lookup_sources(c"hosts", c"files dns");
    }
}

/// Returns true if host names have a source that is not built in.
fn needs_module(config: &str) -> bool {
    let lines = config.lines().filter_map(|line| line.trim_start().strip_prefix("hosts"));
    // Every second part is an action in brackets, such as `[NOTFOUND=return]`.
    let parts = lines.flat_map(|line| line.split(['[', ']']).step_by(2));
    let mut sources = parts.flat_map(|part| part.split([':', ' ', '\t']));
    sources.any(|source| !["", "files", "dns"].contains(&source))
}

fn host_has_same_glibc() -> bool {
    let ours = format!("glibc {}\n", sys::glibc_version());
    let output = Command::new("/usr/bin/getconf").arg("GNU_LIBC_VERSION").output();
    output.is_ok_and(|output| output.stdout == ours.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_other_sources_of_host_names_need_a_module() {
        for (config, is_needed) in [
            ("", false),
            ("passwd: files systemd\n#hosts: resolve\nhosts:\tfiles dns\n", false),
            ("hosts: dns [ !UNAVAIL = return ] files", false),
            ("hosts: files mdns4_minimal [NOTFOUND=return] dns", true),
            (" hosts : files dns [NOTFOUND=continue]myhostname", true),
        ] {
            assert_eq!(needs_module(config), is_needed, "{config}");
        }
    }
}
