//! Finds JACO's ports that the host firewall (firewalld, ufw or iptables) blocks, and suggests the
//! command that opens them.
//!
//! Opening them is left to the operator, who may want them closed. A port that is open to some
//! sources counts as open.

use super::Check;
use jaco_daemon::config::Config;
use jaco_firewall_core::{PUBLISHED_TCP, PUBLISHED_UDP};
use jaco_model::name::MESH_INTERFACE;
use std::process::Command;

/// A port number and its protocol.
type Port = (u16, &'static str);

/// Checks firewalld or iptables. Returns `None` if nothing is blocked or the user lacks the
/// permission to read the rules.
pub(super) fn check(config: &Config) -> Option<Check> {
    let ports = ports(config);
    match firewall_cmd("--list-all") {
        Some(zone) => {
            let of_mesh = firewall_cmd(&format!("--get-zone-of-interface={MESH_INTERFACE}"));
            firewalld(&zone, of_mesh.is_some(), &ports)
        }
        None => iptables(&jaco_firewall::list_host_filter().ok()?, &ports),
    }
}

/// Returns the cluster ports, the ingress ports and the published ports.
fn ports(config: &Config) -> Vec<Port> {
    let tcp = |address: &String| Some((address.rsplit_once(':')?.1.parse().ok()?, "tcp"));
    let mut ports: Vec<Port> =
        [&config.listen_addr, &config.cluster_addr].into_iter().filter_map(tcp).collect();
    ports.extend(config.api.listen.iter().map(|address| (address.port(), "tcp")));
    ports.push((config.wg_port, "udp"));
    let table = jaco_firewall::read_table().ok().flatten().unwrap_or_default();
    for (set, protocol) in [(PUBLISHED_TCP, "tcp"), (PUBLISHED_UDP, "udp")] {
        let elements = table.sets.get(set).into_iter().flat_map(|set| &set.elements);
        ports.extend(
            elements.filter_map(|element| {
                Some((u16::from_be_bytes(*element.first_chunk()?), protocol))
            }),
        );
    }
    ports
}

fn firewall_cmd(option: &str) -> Option<String> {
    // polkit would prompt a non-root user for a password.
    if !rustix::process::geteuid().is_root() {
        return None;
    }
    let output = Command::new("firewall-cmd").arg(option).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Checks the output of `iptables -S`.
fn iptables(listed: &str, ports: &[Port]) -> Option<Check> {
    let closing = ["-P INPUT DROP", "-A INPUT -j DROP", "-A INPUT -j REJECT"];
    // Without a default drop or reject, all ports count as open.
    listed.lines().find(|line| closing.iter().any(|start| line.starts_with(start)))?;
    let opens = |rule: &str, (number, protocol): Port| {
        let value = |flag| rule.split(' ').skip_while(|word| *word != flag).nth(1);
        let ranges = value("--dport").or(value("--dports"));
        matches!(value("-A"), Some("INPUT" | "ufw-user-input"))
            && matches!(value("-j"), Some("ACCEPT" | "ufw-user-limit-accept"))
            && value("-p").is_none_or(|named| named == protocol)
            && ranges.map_or(value("-s").is_some(), |ranges| {
                ranges.split(',').any(|range| covers(range, number))
            })
    };
    let closed = closed(ports, |port| listed.lines().any(|rule| opens(rule, port)));
    let hint = if listed.contains("-N ufw-user-input") {
        format!("ufw allow {}", closed.join("; ufw allow "))
    } else {
        "accept them in the iptables INPUT chain".to_owned()
    };
    warning(&closed, &hint)
}

/// Checks the default zone, as printed by `firewall-cmd --list-all`.
fn firewalld(zone: &str, mesh_has_zone: bool, ports: &[Port]) -> Option<Check> {
    let words = |key| {
        zone.lines()
            .filter_map(move |line| line.trim().strip_prefix(key))
            .flat_map(str::split_whitespace)
    };
    words("target:").find(|target| *target != "ACCEPT")?;
    let open = words("ports:").chain(words("services:")).filter_map(|word| match word {
        "http" => Some(("80", "tcp")),
        "https" => Some(("443", "tcp")),
        "wireguard" => Some(("51820", "udp")),
        port => port.split_once('/'),
    });
    let open: Vec<_> = open.collect();
    let mut closed = closed(ports, |(number, protocol)| {
        open.iter().any(|(range, opened)| *opened == protocol && covers(range, number))
    });
    let mut hint = String::new();
    if !closed.is_empty() {
        hint += &format!("firewall-cmd --permanent --add-port={}; ", closed.join(" --add-port="));
    }
    if !mesh_has_zone {
        closed.push(MESH_INTERFACE.to_owned());
        hint +=
            &format!("firewall-cmd --permanent --zone=trusted --add-interface={MESH_INTERFACE}; ");
    }
    warning(&closed, &format!("{hint}firewall-cmd --reload"))
}

fn covers(range: &str, number: u16) -> bool {
    let (first, last) = range.split_once([':', '-']).unwrap_or((range, range));
    matches!((first.parse::<u16>(), last.parse()), (Ok(first), Ok(last)) if (first..=last).contains(&number))
}

fn closed(ports: &[Port], is_open: impl Fn(Port) -> bool) -> Vec<String> {
    let closed = ports.iter().filter(|port| !is_open(**port));
    closed.map(|(number, protocol)| format!("{number}/{protocol}")).collect()
}

fn warning(closed: &[String], hint: &str) -> Option<Check> {
    let message = format!("this host's firewall blocks {}", closed.join(", "));
    (!closed.is_empty()).then(|| Check::warn("firewall", message, hint))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PORTS: [Port; 3] = [(80, "tcp"), (7001, "tcp"), (51820, "udp")];

    #[test]
    fn blocked_ports_get_a_ufw_hint() {
        let listed = "-P INPUT DROP\n-N ufw-user-input\n-A INPUT -i wg-jaco -j ACCEPT\n\
            -A ufw-user-input -p tcp -m multiport --dports 22,7000:7001,51820 -j ACCEPT\n";
        let hint = iptables(listed, &PORTS).unwrap().hint.unwrap();
        assert_eq!(hint, "ufw allow 80/tcp; ufw allow 51820/udp");
        assert!(iptables(&listed.replace("DROP", "ACCEPT"), &PORTS).is_none());
    }

    #[test]
    fn firewalld_needs_ports_and_a_zone_for_the_mesh() {
        let zone =
            "public (active)\n  target: default\n  services: http ssh\n  ports: 7000-7001/tcp\n";
        let message = firewalld(zone, false, &PORTS).unwrap().message;
        assert_eq!(message, "this host's firewall blocks 51820/udp, wg-jaco");
        assert!(firewalld(zone, true, &PORTS[..2]).is_none());
        assert!(firewalld("trusted\n  target: ACCEPT\n", false, &PORTS).is_none());
    }
}
