//! Adds iptables rules that accept our traffic in the chains of the engine and of the host
//! firewall.
//!
//! - `DOCKER-USER`: Docker Engine up to 27 drops traffic to unpublished ports, through the forward
//!   policy and its isolation chains. This chain precedes both and is meant for third-party rules.
//! - Raw `PREROUTING`: from 28.2 on, the engine drops packets that do not come from the container's
//!   own bridge, unless the network has options that older releases reject. Networks created before
//!   an engine upgrade lack these options.
//! - `INPUT`: host firewalls such as ufw close it, but DNS queries of containers and mesh probes
//!   must pass.
//! - The end of `FORWARD`: `iptables -F` removes the engine's rules and the jump to `DOCKER-USER`, but
//!   keeps the policy `DROP`, and the engine restores nothing until it restarts. In this place our
//!   rules override only the policy, never a rule of the engine or the administrator.
//!
//! These rules open nothing to the outside. Our own table still filters the traffic, because a drop
//! in any table is final.

use crate::error::Error;
use jaco_model::name::{BRIDGE_PREFIX, MESH_INTERFACE};
use std::io::ErrorKind;
use std::process::{Command, Output, Stdio};

/// Inserts our rules at the top of `DOCKER-USER`, of `INPUT` if it filters, and of raw `PREROUTING`
/// if it drops mesh traffic to our containers, and appends them to `FORWARD` if its policy drops.
/// Uses `iptables`, as the engine does. Returns the number of added rules, which is zero on a host
/// without `iptables`.
///
/// # Errors
/// Fails if `iptables` exits with an error.
pub fn add_exemptions() -> Result<usize, Error> {
    let listed = match list_host_filter() {
        Err(Error::Program { source }) if source.kind() == ErrorKind::NotFound => return Ok(0),
        listed => listed?,
    };
    let missing = missing(&listed);
    for rule in &missing {
        change(if rule.starts_with("FORWARD") { "-A" } else { "-I" }, rule)?;
    }
    Ok(missing.len() + exempt_raw()?)
}

/// Removes our rules from the iptables `filter` table, if they exist.
pub fn remove_exemptions() {
    for rule in rules() {
        // Each call deletes only one copy of the rule.
        while change("-D", &rule).is_ok() {}
    }
}

/// Lists the filter table as `iptables -S` does.
///
/// # Errors
/// Fails if `iptables` is missing or exits with an error.
pub fn list_host_filter() -> Result<String, Error> {
    checked(&["-S"])
}

/// Returns our rules for the `filter` table, spelled as `iptables -S` prints them.
fn rules() -> [String; 7] {
    [
        format!("DOCKER-USER -i {MESH_INTERFACE} -o {BRIDGE_PREFIX}+ -j ACCEPT"),
        format!("DOCKER-USER -o {BRIDGE_PREFIX}+ -m conntrack --ctstate DNAT -j ACCEPT"),
        format!("INPUT -i {BRIDGE_PREFIX}+ -j ACCEPT"),
        format!("INPUT -i {MESH_INTERFACE} -j ACCEPT"),
        format!("FORWARD -i {BRIDGE_PREFIX}+ -j ACCEPT"),
        format!("FORWARD -i {MESH_INTERFACE} -o {BRIDGE_PREFIX}+ -j ACCEPT"),
        format!(
            "FORWARD -o {BRIDGE_PREFIX}+ -m conntrack --ctstate RELATED,ESTABLISHED,DNAT -j ACCEPT"
        ),
    ]
}

fn missing(listed: &str) -> Vec<String> {
    let has = |start: &str| listed.lines().any(|line| line.starts_with(start));
    let is_needed = |rule: &str| match rule.split(' ').next() {
        Some("INPUT") => has("-P INPUT DROP") || has("-A INPUT "),
        Some("FORWARD") => has("-P FORWARD DROP"),
        _ => has("-N DOCKER-USER"),
    };
    rules().into_iter().filter(|rule| is_needed(rule) && !has(&format!("-A {rule}"))).collect()
}

fn change(verb: &str, rule: &str) -> Result<(), Error> {
    let args: Vec<&str> = [verb].into_iter().chain(rule.split(' ')).collect();
    checked(&args).map(drop)
}

fn exempt_raw() -> Result<usize, Error> {
    let listed = iptables(&["-t", "raw", "-S", "PREROUTING"])?;
    if !listed.status.success() || !drops_mesh_traffic(&text(&listed.stdout)) {
        return Ok(0);
    }
    let rule = ["PREROUTING", "-i", MESH_INTERFACE, "-j", "ACCEPT"];
    // The rule may exist below the engine's drop rules, where it has no effect.
    while iptables(&[&["-t", "raw", "-D"], &rule[..]].concat())?.status.success() {}
    let insert = [&["-t", "raw", "-I", rule[0], "1"], &rule[1..]].concat();
    checked(&insert)?;
    Ok(1)
}

/// Returns true if one of the engine's drop rules for our containers precedes our accept rule.
fn drops_mesh_traffic(listed: &str) -> bool {
    let accepts = format!("-A PREROUTING -i {MESH_INTERFACE} -j ACCEPT");
    let from_elsewhere = format!("! -i {BRIDGE_PREFIX}");
    let rules = listed.lines().map(str::trim);
    let mut before = rules.take_while(|rule| *rule != accepts);
    before.any(|rule| rule.contains(&from_elsewhere) && rule.ends_with("-j DROP"))
}

/// Runs `iptables`, waiting up to 5 s for the xtables lock.
fn iptables(args: &[&str]) -> Result<Output, Error> {
    Command::new("iptables")
        .args(["--wait", "5"])
        .args(args)
        .stdin(Stdio::null())
        .output()
        .map_err(|source| Error::Program { source })
}

/// Returns the output of a run that must succeed.
fn checked(args: &[&str]) -> Result<String, Error> {
    let Output { status, stdout, stderr } = iptables(args)?;
    if status.success() { Ok(text(&stdout)) } else { Err(Error::Exempt { stderr: text(&stderr) }) }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    const POLICY: &str = "-P PREROUTING ACCEPT\n";
    const MESH: &str = "-A PREROUTING -i wg-jaco -j ACCEPT\n";
    const OURS: &str = "-A PREROUTING -d 10.80.33.2/32 ! -i jaco-3w4alcjydb -j DROP\n";
    const OTHERS: &str = "-A PREROUTING -d 172.18.0.2/32 ! -i br-0a1b2c3d4e5f -j DROP\n";

    #[test]
    fn the_mesh_is_let_in_before_the_engine_drops() {
        for (rules, closed) in [
            (vec![POLICY], false),
            (vec![POLICY, OTHERS], false),
            (vec![POLICY, MESH], false),
            (vec![POLICY, OURS], true),
            (vec![POLICY, OTHERS, OURS], true),
            (vec![POLICY, MESH, OURS], false),
            (vec![POLICY, OURS, MESH], true),
        ] {
            assert_eq!(drops_mesh_traffic(&rules.concat()), closed, "{rules:?}");
        }
        assert!(!drops_mesh_traffic(""));
    }

    #[test]
    fn rules_are_added_once_and_only_to_chains_that_filter() {
        assert!(missing("-P INPUT ACCEPT\n").is_empty());
        assert_eq!(missing("-P INPUT ACCEPT\n-N DOCKER-USER\n"), rules()[..2]);
        assert_eq!(missing("-P INPUT ACCEPT\n-A INPUT -j REJECT\n"), rules()[2..4]);
        assert_eq!(missing("-P INPUT DROP\n-A INPUT -i jaco-+ -j ACCEPT\n"), rules()[3..4]);
    }

    #[test]
    fn a_policy_that_drops_is_overridden_whether_or_not_the_engine_has_its_chains() {
        assert_eq!(missing("-P FORWARD DROP\n"), rules()[4..]);
        assert_eq!(missing("-P FORWARD DROP\n-N DOCKER-USER\n").len(), 5);
        assert!(missing("-P FORWARD ACCEPT\n").is_empty());
    }
}
