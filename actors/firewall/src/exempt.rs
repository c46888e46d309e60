//! Lets our traffic through the packet filters of the engine and of the host.
//!
//! Docker Engine up to 27 drops what it did not publish itself: the forward policy and its
//! isolation chains. `DOCKER-USER` comes before both and is kept for others' rules. From 28.2 on it
//! also drops, in the raw table, whatever does not come from a container's own bridge, unless the
//! network was made with options that older releases refuse: one that was made before the engine
//! was upgraded lacks them. What is allowed in both places is decided by our own table, in which a
//! drop always wins. The same holds for `INPUT`, which firewalls such as ufw close: containers ask
//! for names there, and nodes probe the mesh. Nothing is opened to the outside.

use crate::error::Error;
use jaco_model::name::{BRIDGE_PREFIX, MESH_INTERFACE};
use std::io::ErrorKind;
use std::process::{Command, Stdio};

/// Puts our rules at the top of `DOCKER-USER`, of an `INPUT` that filters and, where containers of
/// ours are closed to the mesh there, of the raw table's `PREROUTING`, with the program that the
/// engine itself uses. Tells how many were missing; a host without `iptables` needs none.
///
/// # Errors
/// When `iptables` refuses.
pub fn exempt() -> Result<usize, Error> {
    let listed = match list_host_filter() {
        Err(Error::Program { source }) if source.kind() == ErrorKind::NotFound => return Ok(0),
        listed => listed?,
    };
    let missing = missing(&listed);
    missing.iter().try_for_each(|rule| change("-I", rule))?;
    Ok(missing.len() + exempt_raw()?)
}

/// Removes our rules from the filter table, as far as they are there.
pub fn remove_exemptions() {
    for rule in rules() {
        while change("-D", &rule).is_ok() {}
    }
}

/// Lists the filter table as `iptables -S` does.
///
/// # Errors
/// When `iptables` is missing or refuses.
pub fn list_host_filter() -> Result<String, Error> {
    iptables(&["-S"])?.done()
}

/// Our rules in the filter table, spelled as they are listed.
fn rules() -> [String; 4] {
    [
        format!("DOCKER-USER -i {MESH_INTERFACE} -o {BRIDGE_PREFIX}+ -j ACCEPT"),
        format!("DOCKER-USER -o {BRIDGE_PREFIX}+ -m conntrack --ctstate DNAT -j ACCEPT"),
        format!("INPUT -i {BRIDGE_PREFIX}+ -j ACCEPT"),
        format!("INPUT -i {MESH_INTERFACE} -j ACCEPT"),
    ]
}

fn missing(listed: &str) -> Vec<String> {
    let has = |start: &str| listed.lines().any(|line| line.starts_with(start));
    let is_needed = |rule: &str| match rule.starts_with("INPUT") {
        true => has("-P INPUT DROP") || has("-A INPUT "),
        false => has("-N DOCKER-USER"),
    };
    rules().into_iter().filter(|rule| is_needed(rule) && !has(&format!("-A {rule}"))).collect()
}

fn change(verb: &str, rule: &str) -> Result<(), Error> {
    let args: Vec<&str> = [verb].into_iter().chain(rule.split(' ')).collect();
    iptables(&args)?.done().map(drop)
}

fn exempt_raw() -> Result<usize, Error> {
    let listed = iptables(&["-t", "raw", "-S", "PREROUTING"])?;
    if !listed.is_done || !is_closed(&listed.out) {
        return Ok(0);
    }
    let rule = ["PREROUTING", "-i", MESH_INTERFACE, "-j", "ACCEPT"];
    // It may be there, below the engine's.
    while iptables(&[&["-t", "raw", "-D"], &rule[..]].concat())?.is_done {}
    let insert = [&["-t", "raw", "-I", rule[0], "1"], &rule[1..]].concat();
    iptables(&insert)?.done()?;
    Ok(1)
}

/// Whether a rule drops what comes to a container of ours by another way than its bridge before
/// ours lets the mesh in.
fn is_closed(listed: &str) -> bool {
    let accepts = format!("-A PREROUTING -i {MESH_INTERFACE} -j ACCEPT");
    let from_elsewhere = format!("! -i {BRIDGE_PREFIX}");
    let rules = listed.lines().map(str::trim);
    let mut before = rules.take_while(|rule| *rule != accepts);
    before.any(|rule| rule.contains(&from_elsewhere) && rule.ends_with("-j DROP"))
}

/// What came of a call.
struct Answer {
    is_done: bool,
    out: String,
    said: String,
}

impl Answer {
    fn done(self) -> Result<String, Error> {
        if self.is_done { Ok(self.out) } else { Err(Error::Exempt { said: self.said }) }
    }
}

/// Waits for others that hold the lock.
fn iptables(args: &[&str]) -> Result<Answer, Error> {
    let output = Command::new("iptables")
        .args(["--wait", "5"])
        .args(args)
        .stdin(Stdio::null())
        .output()
        .map_err(|source| Error::Program { source })?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    let is_done = output.status.success();
    Ok(Answer { is_done, out: text(&output.stdout), said: text(&output.stderr) })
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
            assert_eq!(is_closed(&rules.concat()), closed, "{rules:?}");
        }
        assert!(!is_closed(""));
    }

    #[test]
    fn rules_are_added_once_and_only_to_chains_that_filter() {
        assert!(missing("-P INPUT ACCEPT\n").is_empty());
        assert_eq!(missing("-P INPUT ACCEPT\n-N DOCKER-USER\n"), rules()[..2]);
        assert_eq!(missing("-P INPUT ACCEPT\n-A INPUT -j REJECT\n"), rules()[2..]);
        assert_eq!(missing("-P INPUT DROP\n-A INPUT -i jaco-+ -j ACCEPT\n"), rules()[3..]);
    }
}
