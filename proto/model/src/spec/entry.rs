//! The cluster settings `entry.*`, parsed. They say where visitors reach the cluster.

use super::{DnsMethod, DnsProvider};
use crate::{ErrorCode, Fault, Millis, NodeName, name, prose};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// The four settings of the entry. An empty value counts as not set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EntrySettings {
    pub address: Option<EntryAddress>,
    /// Names and wildcards in lower case, without a final dot.
    pub names: BTreeSet<String>,
    /// The name of a provider in `acme_dns`; `None` selects the only one.
    pub dns: Option<String>,
    /// The nodes that may be used; empty means all.
    pub nodes: BTreeSet<NodeName>,
}

/// The value of `entry.address`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntryAddress {
    pub ipv4: Ipv4Addr,
    /// Moves together with `ipv4`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ipv6: Option<Ipv6Addr>,
}

/// The providers in `acme_dns` of one node. The flag is true if one can keep A and AAAA records.
pub type DnsChoices = BTreeMap<String, bool>;

impl EntrySettings {
    pub const ADDRESS: &str = "entry.address";
    pub const NAMES: &str = "entry.names";
    pub const DNS: &str = "entry.dns";
    pub const NODES: &str = "entry.nodes";
    pub const KEYS: [&str; 4] = [Self::ADDRESS, Self::NAMES, Self::DNS, Self::NODES];

    /// The maximum number of names.
    pub const NAMES_MAX: usize = 20;
    /// The time to live of the records.
    pub const TTL: Millis = Millis::secs(60);

    /// Returns true for one of the four cluster settings.
    pub fn is_key(key: &str) -> bool {
        EntrySettings::KEYS.contains(&key)
    }

    /// Parses the entry's keys among the cluster's settings.
    ///
    /// # Errors
    /// `validation_failed`, with the key as the detail `field`.
    pub fn parse(settings: &BTreeMap<String, String>) -> Result<EntrySettings, Fault> {
        let text = |key: &str| settings.get(key).map_or("", |value| value.trim());
        let dns = text(EntrySettings::DNS);
        Ok(EntrySettings {
            address: parse_address(text(EntrySettings::ADDRESS))?,
            names: parse_names(text(EntrySettings::NAMES))?,
            dns: (!dns.is_empty()).then(|| dns.to_owned()),
            nodes: items(text(EntrySettings::NODES)).map(NodeName::from).collect(),
        })
    }

    /// Returns the command that sets the entry's keys among `settings` again, if there are any.
    pub fn command_for(settings: &BTreeMap<String, String>) -> Option<String> {
        let own = settings.iter().filter(|(key, _)| EntrySettings::is_key(key));
        let quote =
            |(key, value): (&String, &String)| format!("'{key}={}'", value.replace('\'', r"'\''"));
        let words = Vec::from_iter(own.map(quote));
        (!words.is_empty()).then(|| format!("jaco cluster set {}", words.join(" ")))
    }

    /// Returns true if there is an address or a name. The other keys alone have no effect.
    pub fn is_set(&self) -> bool {
        self.address.is_some() || !self.names.is_empty()
    }

    /// Returns true if `entry.nodes` allows the node.
    pub fn lists(&self, host: &NodeName) -> bool {
        self.nodes.is_empty() || self.nodes.contains(host)
    }

    /// Summarises the `acme_dns` of a node.
    pub fn dns_choices(providers: &BTreeMap<String, DnsProvider>) -> DnsChoices {
        let keeps_addresses = |provider: &DnsProvider| match provider.method {
            DnsMethod::Cloudflare { .. }
            | DnsMethod::Route53 { .. }
            | DnsMethod::Rfc2136 { .. } => true,
            DnsMethod::Webhook { .. } | DnsMethod::Exec { .. } => false,
        };
        providers.iter().map(|(name, provider)| (name.clone(), keeps_addresses(provider))).collect()
    }

    /// Returns the name of the provider that keeps the records while `host` leads.
    ///
    /// # Errors
    /// `validation_failed` with the choices, if there is no provider, several, or one of another type.
    pub fn dns_provider<'a>(&self, host: &str, choices: &'a DnsChoices) -> Result<&'a str, Fault> {
        let chosen = match &self.dns {
            Some(wanted) => choices.get_key_value(wanted),
            None if choices.len() == 1 => choices.first_key_value(),
            None => None,
        };
        let cause = match (chosen, &self.dns) {
            (Some((name, true)), _) => return Ok(name),
            (Some((name, false)), _) => format!("the provider {name} of {host} keeps no addresses"),
            (None, Some(wanted)) => format!("{host} has no provider {wanted} in acme_dns"),
            (None, None) if choices.is_empty() => format!("{host} has no provider in acme_dns"),
            (None, None) => format!("{host} has several providers in acme_dns"),
        };
        let usable = choices.iter().filter(|(_, keeps_addresses)| **keeps_addresses);
        let usable = Vec::from_iter(usable.map(|(name, _)| name.as_str()));
        let hint = if usable.is_empty() {
            "add a provider of type cloudflare, route53 or rfc2136 with `jaco cluster set \
             acme_dns.NAME=…`"
                .to_owned()
        } else {
            format!("set {} to {}", EntrySettings::DNS, prose::alternatives(usable))
        };
        let fault = EntrySettings::invalid(EntrySettings::DNS, "unknown", &cause);
        Err(fault.with_host(host).with("hint", hint))
    }

    /// Builds the `validation_failed` error for one of the keys.
    pub fn invalid(key: &str, reason: &str, message: &str) -> Fault {
        let fault = Fault::new(ErrorCode::ValidationFailed, format!("{key}: {message}"));
        fault.with("field", key).with("reason", reason)
    }
}

impl EntryAddress {
    /// Returns the IPv4 address, and then the IPv6 address if there is one.
    pub fn all(self) -> impl Iterator<Item = IpAddr> {
        std::iter::once(IpAddr::V4(self.ipv4)).chain(self.ipv6.map(IpAddr::V6))
    }

    pub fn contains(self, address: IpAddr) -> bool {
        self.all().any(|own| own == address)
    }
}

/// Formats as `192.0.2.5`, or as `192.0.2.5 and 2001:db8::5`.
impl fmt::Display for EntryAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&prose::list(self.all()))
    }
}

fn items(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty())
}

fn parse_address(text: &str) -> Result<Option<EntryAddress>, Fault> {
    let invalid = |message: &str| EntrySettings::invalid(EntrySettings::ADDRESS, "format", message);
    let mut ipv4 = None;
    let mut ipv6 = None;
    for item in items(text) {
        let is_second = match parse_host_address(item).map_err(|message| invalid(&message))? {
            IpAddr::V4(address) => ipv4.replace(address).is_some(),
            IpAddr::V6(address) => ipv6.replace(address).is_some(),
        };
        if is_second {
            return Err(invalid("the entry has one IPv4 address, and at most one IPv6 address"));
        }
    }
    if ipv4.is_none() && ipv6.is_some() {
        return Err(invalid("an IPv6 address needs an IPv4 address, with which it moves"));
    }
    Ok(ipv4.map(|ipv4| EntryAddress { ipv4, ipv6 }))
}

/// Parses an address at which other hosts can reach a host.
///
/// # Errors
/// Returns a message for the user.
pub fn parse_host_address(text: &str) -> Result<IpAddr, String> {
    if let Some((address, _)) = text.split_once('/') {
        return Err(format!("write {address} without a prefix length"));
    }
    let Ok(address) = text.parse::<IpAddr>() else {
        return Err(format!("\"{text}\" is not an address such as 192.168.1.50"));
    };
    let kind = match address {
        _ if address.is_loopback() => "a loopback address",
        _ if address.is_multicast() => "a multicast address",
        _ if address.is_unspecified() => "the unspecified address",
        IpAddr::V4(ipv4) if ipv4.is_broadcast() => "the broadcast address",
        IpAddr::V6(ipv6) if ipv6.is_unicast_link_local() => "a link-local address",
        IpAddr::V6(ipv6) if ipv6.to_ipv4_mapped().is_some() => "an IPv4-mapped address",
        _ => return Ok(address),
    };
    Err(format!("{address} is {kind}, at which no visitor can reach a host"))
}

fn parse_names(text: &str) -> Result<BTreeSet<String>, Fault> {
    let mut names = BTreeSet::new();
    for item in items(text) {
        let lower_case = item.strip_suffix('.').unwrap_or(item).to_ascii_lowercase();
        let domain = lower_case.strip_prefix("*.").unwrap_or(&lower_case);
        if lower_case.len() > 253 || !name::is_hostname(domain) {
            let message = format!(
                "\"{item}\" is not a name such as example.com or *.example.com; write it in ASCII, \
                 without scheme, port or path"
            );
            return Err(EntrySettings::invalid(EntrySettings::NAMES, "format", &message));
        }
        names.insert(lower_case);
    }
    if names.len() > EntrySettings::NAMES_MAX {
        let most = EntrySettings::NAMES_MAX;
        let message = format!("at most {most} names; a wildcard covers the names of many routes");
        return Err(EntrySettings::invalid(EntrySettings::NAMES, "range", &message));
    }
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn values_are_normalised_and_an_empty_one_is_not_set() {
        let parsed = EntrySettings::parse(&settings(&[
            ("entry.address", "2001:DB8::5, 192.0.2.5"),
            ("entry.names", "Example.com., *.example.com,example.com"),
            ("entry.dns", ""),
        ]))
        .unwrap();
        assert_eq!(parsed.address.unwrap().to_string(), "192.0.2.5 and 2001:db8::5");
        assert_eq!(Vec::from_iter(parsed.names), ["*.example.com", "example.com"]);
        assert_eq!(parsed.dns, None);
        let unset = settings(&[("entry.address", ""), ("entry.nodes", "a")]);
        assert!(!EntrySettings::parse(&unset).unwrap().is_set());
    }

    #[test]
    fn bad_values_are_rejected_with_their_cause() {
        let many = Vec::from_iter((0..21).map(|number| format!("n{number}.example.com"))).join(",");
        for (key, value, part) in [
            ("entry.address", "192.0.2.5/24", "write 192.0.2.5 without"),
            ("entry.address", "192.0.2.5,192.0.2.6", "one IPv4 address"),
            ("entry.address", "192.0.2.5,2001:db8::5,2001:db8::6", "at most one IPv6"),
            ("entry.address", "2001:db8::5", "needs an IPv4 address"),
            ("entry.address", "127.0.0.2", "loopback"),
            ("entry.address", "224.0.0.18", "multicast"),
            ("entry.address", "0.0.0.0", "unspecified"),
            ("entry.address", "255.255.255.255", "broadcast"),
            ("entry.address", "192.0.2.5,fe80::5", "link-local"),
            ("entry.address", "192.0.2.5,::ffff:192.0.2.6", "IPv4-mapped"),
            ("entry.address", "example.com", "not an address"),
            ("entry.names", "https://example.com", "not a name"),
            ("entry.names", "*.*.example.com", "not a name"),
            ("entry.names", "*.com", "not a name"),
            ("entry.names", "192.0.2.5", "not a name"),
            ("entry.names", many.as_str(), "at most 20"),
        ] {
            let fault = EntrySettings::parse(&settings(&[(key, value)])).unwrap_err();
            assert!(fault.message.contains(part), "{value}: {fault}");
            assert_eq!(fault.detail("field"), Some(key));
        }
    }

    #[test]
    fn the_provider_is_the_named_or_the_only_one() {
        let choose = |dns: Option<&str>, choices: &[(&str, bool)]| {
            let entry = EntrySettings { dns: dns.map(str::to_owned), ..EntrySettings::default() };
            let choices = choices.iter().map(|(name, is_usable)| ((*name).to_owned(), *is_usable));
            match entry.dns_provider("a", &choices.collect()) {
                Ok(name) => name.to_owned(),
                Err(fault) => format!("{}; {}", fault.message, fault.detail("hint").unwrap()),
            }
        };
        let three = [("aws", true), ("hook", false), ("knot", true)];
        assert_eq!(choose(None, &three[..1]), "aws");
        assert_eq!(choose(Some("knot"), &three), "knot");
        for (outcome, part) in [
            (choose(None, &[]), "no provider in acme_dns; add a provider"),
            (choose(None, &three), "several providers in acme_dns; set entry.dns to aws or knot"),
            (choose(Some("hook"), &three), "hook of a keeps no addresses"),
            (choose(Some("bind"), &three), "no provider bind"),
        ] {
            assert!(outcome.contains(part), "{outcome}");
        }
    }

    #[test]
    fn the_command_has_only_the_keys_of_the_entry_and_quotes_them() {
        let all = settings(&[("entry.names", "*.example.com"), ("rebalance", "off")]);
        let command = EntrySettings::command_for(&all).unwrap();
        assert_eq!(command, "jaco cluster set 'entry.names=*.example.com'");
        assert_eq!(EntrySettings::command_for(&settings(&[("rebalance", "off")])), None);
    }
}
