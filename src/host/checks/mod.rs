//! Checks of this host that need no daemon: Docker, disk, clock, kernel, network.

mod docker;
mod firewall;
pub(crate) mod trial;
mod user_namespace;

use jaco_cli::Globals;
use jaco_cli::exports::check::Check;
use jaco_cli::exports::output::notice;
use jaco_cli::exports::time;
use jaco_daemon::config::{self, Loaded};
use std::path::Path;
use std::process::Command;

/// Runs all host checks and labels them with the hostname.
pub(crate) fn checks() -> Vec<Check> {
    checks_with(config::load(None, &jaco_daemon::variables()).as_ref().map_err(Vec::as_slice))
}

/// Like [`checks`], for a given configuration or its errors.
pub(super) fn checks_with(loaded: Result<&Loaded, &[String]>) -> Vec<Check> {
    let mut checks = match loaded {
        Ok(loaded @ Loaded { config, .. }) => {
            let mut checks = vec![settings(loaded)];
            checks.extend(docker::checks(&config.docker_host));
            checks.push(disk(&config.data_dir));
            checks.extend(firewall::check(config));
            checks
        }
        Err(faults) => vec![Check::fail("config", faults.join("; "), "see jaco doctor --config")],
    };
    checks.extend([clock(time::now()), kernel(), nftables(), mesh()]);
    checks.extend(user_namespace::check());
    checks.extend(conntrack(Path::new("/proc/sys/net/netfilter")));
    checks.extend(ipv4_route(Path::new("/proc/net")));
    checks.into_iter().map(on_this_host).collect()
}

/// Warns if this host's firewall blocks ports that JACO needs.
pub(crate) fn warn_about_firewall(globals: &Globals) {
    let loaded = config::load(None, &jaco_daemon::variables()).ok();
    if let Some(check) = loaded.and_then(|loaded| firewall::check(&loaded.config)) {
        let hint = check.hint.unwrap_or_default();
        notice(globals, &format!("warning: {} ({hint})", check.message));
    }
}

fn on_this_host(check: Check) -> Check {
    check.on_host(&rustix::system::uname().nodename().to_string_lossy())
}

/// Warns if the systemd unit is not enabled.
pub(crate) fn boot() -> Option<Check> {
    let output = Command::new("systemctl").args(["is-enabled", "jaco.service"]).output().ok()?;
    let check = Check::warn("boot", "jacod does not start at boot", "systemctl enable jaco");
    output.stdout.starts_with(b"disabled").then(|| on_this_host(check))
}

fn settings(loaded: &Loaded) -> Check {
    let warnings = [config::invalid_values(loaded), loaded.warnings.clone()].concat();
    match warnings.as_slice() {
        [] => Check::ok("config", "the configuration is valid"),
        warnings => Check::warn("config", warnings.join("; "), "jaco doctor --config"),
    }
}

/// Minimum free space for the data directory, in bytes.
const SPACE_MIN: u64 = 256 * 1024 * 1024;

/// Checks the free space for the data directory.
fn disk(dir: &Path) -> Check {
    // Before the first start the directory does not exist, so use its nearest ancestor.
    let found = dir.ancestors().find_map(|dir| rustix::fs::statvfs(dir).ok());
    let Some(space) = found else {
        return Check::warn("disk", format!("cannot access {}", dir.display()), "run as root");
    };
    let free = space.f_bavail.saturating_mul(space.f_frsize);
    let message = format!("{} MiB free for {}", free / 1024 / 1024, dir.display());
    if free < SPACE_MIN {
        Check::fail("disk", message, "free some space, or changes cannot be stored")
    } else {
        Check::ok("disk", message)
    }
}

/// 2025-01-01 in milliseconds since the Unix epoch: older than any build of this program.
const TOO_EARLY: u64 = 1_735_689_600_000;

/// Detects a clock that was never set, which breaks certificates, logs and timeouts.
fn clock(now: u64) -> Check {
    let message = jaco_model::WallMs(now).to_string();
    if now < TOO_EARLY {
        Check::fail("clock", message, "set the clock and run a time service")
    } else {
        Check::ok("clock", message)
    }
}

/// Checks the kernel version and cgroup v2.
fn kernel() -> Check {
    let release = rustix::system::uname().release().to_string_lossy().into_owned();
    if is_too_old(&release) {
        let hint = "the firewall needs Linux 5.4, or its nftables as a backport";
        return Check::warn("kernel", format!("Linux {release}"), hint);
    }
    match Path::new("/sys/fs/cgroup/cgroup.controllers").try_exists() {
        Ok(true) => Check::ok("kernel", format!("Linux {release}, cgroup v2")),
        Ok(false) | Err(_) => Check::warn(
            "kernel",
            format!("Linux {release} without cgroup v2"),
            "container limits are less reliable; boot with systemd.unified_cgroup_hierarchy=1",
        ),
    }
}

fn is_too_old(release: &str) -> bool {
    release.split(['.', '-']).map_while(|part| part.parse::<u32>().ok()).lt([5, 4])
}

/// Checks nf_tables, without which no container starts.
fn nftables() -> Check {
    match jaco_firewall::drop_counters() {
        Ok(counters) if counters.is_empty() => {
            Check::ok("nftables", "nf_tables works; JACO's table is not installed")
        }
        Ok(counters) => {
            let dropped: u64 = counters.values().map(|counted| counted.packets).sum();
            Check::ok(
                "nftables",
                format!("nf_tables works; JACO's table dropped {dropped} packets"),
            )
        }
        Err(error) if !rustix::process::geteuid().is_root() => {
            Check::warn("nftables", error.to_string(), "run as root to read the firewall")
        }
        Err(error) => Check::fail(
            "nftables",
            error.to_string(),
            "the kernel needs nf_tables (CONFIG_NF_TABLES, CONFIG_NF_TABLES_INET); \
             without it no container starts",
        ),
    }
}

/// Warns if the conntrack table is 80 % full, because a full table drops new connections.
fn conntrack(settings: &Path) -> Option<Check> {
    let read = |name| std::fs::read_to_string(settings.join(name)).ok()?.trim().parse::<u64>().ok();
    let count = read("nf_conntrack_count")?;
    let max = read("nf_conntrack_max")?;
    let message = format!("the kernel tracks {count} of at most {max} connections");
    let hint = format!("sysctl net.netfilter.nf_conntrack_max={}", max * 4);
    (max > 0 && count * 5 >= max * 4).then(|| Check::warn("conntrack", message, &hint))
}

/// Warns if the host has IPv6 and no IPv4 default route, because containers have only IPv4.
fn ipv4_route(tables: &Path) -> Option<Check> {
    let has_default = |table: &str, is_default: fn(&[&str]) -> bool| {
        let routes = std::fs::read_to_string(tables.join(table)).unwrap_or_default();
        routes.lines().any(|line| is_default(&Vec::from_iter(line.split_whitespace())))
    };
    let has_ipv4 = has_default("route", |columns| {
        matches!(columns, [_, "00000000", _, _, _, _, _, "00000000", ..])
    });
    // The kernel lists an unreachable default route on loopback.
    let has_ipv6 = has_default(
        "ipv6_route",
        |columns| matches!(columns, [_, "00", .., interface] if *interface != "lo"),
    );
    let message = "this host has no IPv4 default route, so containers cannot reach the internet";
    let hint = "containers have no IPv6; a service with `network_mode: host` uses that of the host";
    (has_ipv6 && !has_ipv4).then(|| Check::warn("ipv4", message, hint))
}

fn exists(path: &str) -> bool {
    Path::new(path).try_exists().unwrap_or(false)
}

/// Returns true if the kernel's module lists include WireGuard. It is loaded on first use.
fn has_wireguard(modules: &Path) -> bool {
    let names = |list: &str| {
        let text = std::fs::read_to_string(modules.join(list)).unwrap_or_default();
        text.lines().any(|line| {
            // The part after the colon lists the module's dependencies.
            let name = line.split(':').next().unwrap_or_default();
            name.rsplit('/').next().is_some_and(|file| file.starts_with("wireguard.ko"))
        })
    };
    names("modules.dep") || names("modules.builtin")
}

/// Checks that kernel WireGuard or a TUN device is available for the mesh.
fn mesh() -> Check {
    let release = rustix::system::uname().release().to_string_lossy().into_owned();
    let modules = Path::new("/lib/modules").join(release);
    if exists("/sys/module/wireguard") || has_wireguard(&modules) {
        return Check::ok("mesh", "the kernel has WireGuard");
    }
    if exists("/dev/net/tun") {
        let message = "no WireGuard in the kernel; the built-in one uses /dev/net/tun";
        let hint = "that costs about 0.2 ms of CPU time for each request between nodes; to use the \
                    kernel's, boot Linux 5.6 or later with the module `wireguard`";
        return Check { hint: Some(hint.to_owned()), ..Check::ok("mesh", message) };
    }
    let remedy = if jaco_kit::is_in_user_namespace() {
        "modprobe wireguard on the machine that runs this container"
    } else {
        "modprobe wireguard, or modprobe tun"
    };
    let hint = format!("{remedy}; without one of them a cluster has only one node");
    Check::fail("mesh", "the kernel has neither WireGuard nor /dev/net/tun", &hint)
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_cli::exports::check::Grade;

    #[test]
    fn wireguard_counts_before_it_is_loaded() {
        let modules = tempfile::tempdir().unwrap();
        assert!(!has_wireguard(modules.path()));
        let others = "kernel/net/ipv4/udp_tunnel.ko:\nkernel/a.ko: kernel/wireguard.ko\n";
        std::fs::write(modules.path().join("modules.dep"), others).unwrap();
        assert!(!has_wireguard(modules.path()));
        let module = "kernel/drivers/net/wireguard/wireguard.ko.xz: kernel/net/udp_tunnel.ko.xz\n";
        std::fs::write(modules.path().join("modules.dep"), module).unwrap();
        assert!(has_wireguard(modules.path()));
        std::fs::remove_file(modules.path().join("modules.dep")).unwrap();
        let built_in = "kernel/drivers/net/wireguard/wireguard.ko\n";
        std::fs::write(modules.path().join("modules.builtin"), built_in).unwrap();
        assert!(has_wireguard(modules.path()));
    }

    #[test]
    fn a_clock_that_was_never_set_fails() {
        assert_eq!(clock(0).result, Grade::Fail);
        assert_eq!(clock(TOO_EARLY).result, Grade::Ok);
    }

    #[test]
    fn space_is_found_for_a_directory_that_is_not_there_yet() {
        assert_ne!(disk(Path::new("/nonexistent/jaco")).result, Grade::Warn);
    }

    #[test]
    fn kernels_are_compared_by_number() {
        assert!(is_too_old("4.19.0-27-amd64") && is_too_old("5.3.18"));
        assert!(
            !is_too_old("5.4.0-216-generic") && !is_too_old("5.15.0") && !is_too_old("6.1-rc1")
        );
    }

    #[test]
    fn a_nearly_full_conntrack_table_is_reported() {
        let settings = tempfile::tempdir().unwrap();
        std::fs::write(settings.path().join("nf_conntrack_max"), "100\n").unwrap();
        for (count, warns) in [("79\n", false), ("80\n", true)] {
            std::fs::write(settings.path().join("nf_conntrack_count"), count).unwrap();
            assert_eq!(conntrack(settings.path()).is_some(), warns);
        }
    }

    #[test]
    fn a_host_check_has_the_hostname_in_both_fields() {
        let check = on_this_host(clock(0));
        assert!(!check.host.is_empty());
        assert_eq!(check.host, check.node);
    }

    #[test]
    fn a_default_route_for_ipv6_alone_is_reported() {
        let tables = tempfile::tempdir().unwrap();
        let write = |name, text: &str| std::fs::write(tables.path().join(name), text).unwrap();
        let zero = "0".repeat(32);
        let default = |interface| format!("{zero} 00 {zero} 00 {zero} 400 1 0 3 {interface}\n");
        write("ipv6_route", &default("lo"));
        assert!(ipv4_route(tables.path()).is_none());
        write("ipv6_route", &default("eth0"));
        assert!(ipv4_route(tables.path()).unwrap().hint.unwrap().contains("network_mode: host"));
        write("route", "eth0 00000000 0A02020A 0003 0 0 100 00000000 0 0 0\n");
        assert!(ipv4_route(tables.path()).is_none());
    }
}
