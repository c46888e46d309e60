//! Lab networking: the bridge, and each host's namespaces and veth pair.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

use crate::hosts::file_system;
use crate::hosts::host::enter;
use crate::inventory;
use crate::layout::{HostLayout, LabLayout};
use crate::run::{run, run_with_input};

/// If this sysctl is set, bridged packets pass through iptables. The FORWARD DROP policy that every
/// dockerd installs would then block the lab's bridge.
const BRIDGE_FILTER: &str = "/proc/sys/net/bridge/bridge-nf-call-iptables";

/// Stores the sysctl's value from before the first lab.
const BRIDGE_FILTER_BEFORE: &str = "/run/jaco-lab/bridge-nf-call-iptables";

/// The machine's DNS servers are unreachable from hosts. Reject queries so they do not time out.
const NAME_SERVER_RULES: &str = "
table inet jaco_lab {
    chain output {
        type filter hook output priority -10;
        meta l4proto { tcp, udp } th dport 53 fib daddr type != local reject
    }
    chain forward {
        type filter hook forward priority -10;
        meta l4proto { tcp, udp } th dport 53 fib daddr type != local reject
    }
}
";

/// Creates the lab's bridge, which also connects the machine to the hosts.
pub(crate) fn create_bridge(lab: &LabLayout) -> Result<()> {
    let bridge = lab.bridge();
    let commands = format!(
        "link add {bridge} type bridge\n\
         address add {address}/24 dev {bridge}\n\
         link set {bridge} up\n",
        address = lab.bridge_address()
    );
    run_with_input(Command::new("ip").args(["-batch", "-"]), &commands)
}

/// Makes a host's namespaces.
pub(crate) fn create_host(host: &HostLayout) -> Result<()> {
    fs::create_dir_all(&host.run_dir)?;
    fs::create_dir_all(&host.data_dir)?;
    let (net, uts) = (host.net_namespace(), host.uts_namespace());
    fs::write(&net, "")?;
    fs::write(&uts, "")?;
    run(Command::new("unshare")
        .arg(format!("--net={}", net.display()))
        .arg(format!("--uts={}", uts.display()))
        .args(["hostname", &host.name]))?;
    file_system::create(host)
}

/// Makes a host's link to the bridge and its name server rules.
pub(crate) fn connect_host(lab: &LabLayout, host: &HostLayout) -> Result<()> {
    let links = format!(
        "link add {veth} type veth peer name eth0 netns {net}\n\
         link set {veth} master {bridge} up\n",
        veth = host.veth,
        net = host.net_namespace().display(),
        bridge = lab.bridge()
    );
    run_with_input(Command::new("ip").args(["-batch", "-"]), &links)?;
    // Without a default route, connections outside the lab fail immediately.
    let inside =
        format!("link set lo up\naddress add {}/24 dev eth0\nlink set eth0 up\n", host.address);
    run_with_input(enter(host, "ip").args(["-batch", "-"]), &inside)?;
    // By default all namespaces share one table of TCP sockets, and each read of a container's
    // /proc/net/tcp scans all of it. The setting is missing before Linux 6.1.
    let own_tables = "echo 4096 > /proc/sys/net/ipv4/tcp_child_ehash_entries || true";
    run(enter(host, "sh").args(["-c", own_tables]))?;
    refuse_name_servers(host)
}

/// Installs [`NAME_SERVER_RULES`]. Must be repeated after a ruleset flush.
pub(crate) fn refuse_name_servers(host: &HostLayout) -> Result<()> {
    run_with_input(enter(host, "nft").args(["-f", "-"]), NAME_SERVER_RULES)
}

/// Makes bridged packets bypass iptables, and saves the previous setting.
pub(crate) fn open_bridge_filter() -> Result<()> {
    let _lock = inventory::lock()?;
    let Ok(before) = fs::read_to_string(BRIDGE_FILTER) else { return Ok(()) };
    if before.trim() == "1" {
        fs::write(BRIDGE_FILTER_BEFORE, &before)?;
        fs::write(BRIDGE_FILTER, "0").with_context(|| BRIDGE_FILTER.to_owned())?;
    }
    Ok(())
}

/// Restores the saved setting. The caller must have removed the last lab and hold the lock.
pub(crate) fn restore_bridge_filter() -> Result<()> {
    let Ok(before) = fs::read_to_string(BRIDGE_FILTER_BEFORE) else { return Ok(()) };
    fs::write(BRIDGE_FILTER, before).with_context(|| BRIDGE_FILTER.to_owned())?;
    fs::remove_file(BRIDGE_FILTER_BEFORE)?;
    Ok(())
}

/// Sets a link up or down.
pub(crate) fn set_link(name: &str, is_up: bool) -> Result<()> {
    run(Command::new("ip").args(["link", "set", name, if is_up { "up" } else { "down" }]))
}

/// Removes a link if it exists.
pub(crate) fn remove_link(name: &str) -> Result<()> {
    if !Path::new("/sys/class/net").join(name).is_dir() {
        return Ok(());
    }
    run(Command::new("ip").args(["link", "delete", name]))
}

/// The lab's links on the machine's side: veth ends first, the bridge last.
pub(crate) fn links(lab: &LabLayout) -> Vec<String> {
    let bridge = lab.bridge();
    let prefix = format!("{bridge}-");
    let entries = fs::read_dir("/sys/class/net").into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    names.filter(|name| name.starts_with(&prefix)).chain([bridge]).collect()
}
