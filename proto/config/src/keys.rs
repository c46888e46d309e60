//! The table of all jacod.yaml keys with their types and defaults.

/// The type and allowed range of a value.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Kind {
    /// `true` or `false`.
    Bool,
    /// A whole number within a range.
    Int(u64, u64),
    /// A number within a range.
    Number(f64, f64),
    /// One of these words.
    Enum(&'static [&'static str]),
    /// A duration within a range, in milliseconds.
    Duration(u64, u64),
    /// A size in bytes.
    Size,
    /// An absolute path.
    Path,
    /// A path of a unix socket: absolute, at most 107 bytes.
    Socket,
    /// `unix://` and an absolute path.
    UnixUrl,
    /// A node's name.
    Name,
    /// A domain in lower case.
    Domain,
    /// `host:port`.
    HostPort,
    /// A loopback or private address with a port.
    PrivatePort,
    /// A list of `address:port` to listen on.
    Listeners,
    /// An IPv4 prefix whose length is within a range.
    Cidr(u8, u8),
    /// A list of prefixes or addresses, of IPv4 or IPv6.
    Cidrs,
    /// A list of `address[:port]`, IPv6 with a port in brackets.
    Addresses,
    /// A list of ports.
    Ports,
    /// A list of absolute paths that are not system directories.
    BindPaths,
    /// A list of addresses at which other hosts can reach this one.
    HostAddresses,
    /// The absolute path of a program, and its arguments.
    Command,
    /// One of the entry's cluster settings, which `EntrySettings` parses.
    Entry,
    /// A list of strings.
    List,
    /// A map of strings.
    Map,
    /// A level, or a map of subsystem to level.
    Levels,
    /// Any text.
    Text,
    /// A map of DNS providers.
    Providers,
    /// A map of alert channels.
    Channels,
}

impl Kind {
    pub(crate) const fn is_list(self) -> bool {
        use Kind::{Addresses, BindPaths, Cidrs, Command, HostAddresses, List, Listeners, Ports};
        matches!(
            self,
            Listeners | Cidrs | Addresses | Ports | BindPaths | HostAddresses | Command | List
        )
    }
}

/// The definition of one configuration key.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Key {
    /// Dotted path, such as `ingress.enabled`.
    pub(crate) path: &'static str,
    pub(crate) kind: Kind,
    /// The default in its text form.
    pub(crate) default: &'static str,
}

impl Key {
    /// Returns true if all nodes must agree on the value, so that only `cluster set` may set it.
    pub(crate) fn is_cluster_only(&self) -> bool {
        matches!(self.kind, Kind::Domain | Kind::Entry)
            || self.path == "ingress.probes"
            || self.path.starts_with("logs.")
    }

    pub(crate) fn is_reserved(&self) -> bool {
        RESERVED.iter().any(|key| key.path == self.path)
    }
}

const fn key(path: &'static str, kind: Kind, default: &'static str) -> Key {
    Key { path, kind, default }
}

const MIN: u64 = 60_000;
const HOUR: u64 = 60 * MIN;
const DAY: u64 = 24 * HOUR;

/// The keys that have an effect.
const USED: &[Key] = &[
    key("acme_ca", Kind::Text, ""),
    key("acme_ca_root", Kind::Path, ""),
    key("acme_dns", Kind::Providers, "{}"),
    key("acme_eab.hmac_key_file", Kind::Path, ""),
    key("acme_eab.key_id", Kind::Text, ""),
    key("acme_email", Kind::Text, ""),
    key("acme_enabled", Kind::Bool, "true"),
    key("acme_skip_staging", Kind::Bool, "false"),
    key("admission.bind_paths", Kind::BindPaths, "/srv,/mnt,/media"),
    key("admission.require_label", Kind::Bool, "false"),
    key("advertise_addr", Kind::Text, ""),
    key("api.listen", Kind::Listeners, ""),
    key("auto_feature_level", Kind::Bool, "true"),
    key("backup.command", Kind::List, ""),
    key("backup.dir", Kind::Path, ""),
    key("backup.keep", Kind::Int(1, 1_000), "7"),
    key("backup.recipients", Kind::List, ""),
    key("backup.schedule", Kind::Text, ""),
    key("backup.to", Kind::Text, ""),
    key("block_prefix", Kind::Int(22, 28), "26"),
    key("cluster_addr", Kind::HostPort, "0.0.0.0:7001"),
    key("dashboard.domain", Kind::Domain, ""),
    key("dashboard.enabled", Kind::Bool, "true"),
    key("data_dir", Kind::Path, "/var/lib/jaco"),
    key("dns.forwarders", Kind::Addresses, ""),
    key("dns.ttl", Kind::Duration(0, 5_000), "5s"),
    key("docker_host", Kind::UnixUrl, "unix:///var/run/docker.sock"),
    key("entry.address", Kind::Entry, ""),
    key("entry.command", Kind::Command, ""),
    key("entry.dns", Kind::Entry, ""),
    key("entry.names", Kind::Entry, ""),
    key("entry.nodes", Kind::Entry, ""),
    key("entry.public", Kind::HostAddresses, ""),
    key("history_limit", Kind::Int(1, 50), "10"),
    key("ingress.access_log", Kind::Enum(&["off", "errors", "all"]), "errors"),
    key("ingress.access_log_file", Kind::Path, ""),
    key("ingress.connections_per_client", Kind::Int(0, u32::MAX as u64), "0"),
    key("ingress.enabled", Kind::Bool, "true"),
    key("ingress.header_timeout", Kind::Duration(1_000, 5 * MIN), "10s"),
    key("ingress.http_addr", Kind::Listeners, "0.0.0.0:80,[::]:80"),
    key("ingress.https_addr", Kind::Listeners, "0.0.0.0:443,[::]:443"),
    key("ingress.idle_timeout", Kind::Duration(1_000, 2 * HOUR), "75s"),
    key("ingress.max_connections", Kind::Int(0, u32::MAX as u64), "0"),
    key("ingress.probes", Kind::Enum(&["requests", "connections"]), "requests"),
    key("ingress.proxy_protocol", Kind::Cidrs, ""),
    key("ingress.stop_timeout", Kind::Duration(0, 20_000), "5s"),
    key("ingress.trusted_proxies", Kind::Cidrs, ""),
    key("ipam_pool", Kind::Cidr(8, 20), "10.80.0.0/12"),
    key("isolation.block_metadata", Kind::Bool, "false"),
    key("isolation.host_ports", Kind::Ports, ""),
    key("listen_addr", Kind::HostPort, "0.0.0.0:7000"),
    key("log_format", Kind::Enum(&["auto", "journald", "json", "text"]), "auto"),
    key("log_level", Kind::Levels, "info"),
    key("logs.driver", Kind::Enum(&["json-file", "host"]), "json-file"),
    key("logs.max_age", Kind::Duration(0, 3_650 * DAY), "14d"),
    key("logs.max_size", Kind::Size, "1GB"),
    key("metrics.enabled", Kind::Bool, "true"),
    key("metrics.listen", Kind::PrivatePort, ""),
    key("node_labels", Kind::Map, "{}"),
    key("node_name", Kind::Name, ""),
    key("node_status_interval", Kind::Duration(0, 5 * MIN), "30s"),
    key("notify", Kind::Channels, "{}"),
    key("otlp.endpoint", Kind::Text, ""),
    key("otlp.metrics", Kind::Bool, "false"),
    key("otlp.sample", Kind::Number(0.0, 1.0), "1"),
    key("raft_tick", Kind::Duration(50, 500), "100ms"),
    key("rebalance", Kind::Enum(&["auto", "off"]), "auto"),
    key("reschedule_grace", Kind::Duration(0, DAY), "0s"),
    key("reserved.cpus", Kind::Number(0.0, 1_024.0), "0.1"),
    key("reserved.memory", Kind::Size, "0"),
    key("socket_group", Kind::Text, "jaco"),
    key("unix_socket", Kind::Socket, "/var/run/jaco/jaco.sock"),
    key("wg_port", Kind::Int(1, 65_535), "51820"),
    key("wireguard.endpoint", Kind::HostPort, ""),
    key("wireguard.mode", Kind::Enum(&["auto", "kernel", "userspace"]), "auto"),
    key("wireguard.mtu", Kind::Int(0, 8_920), "0"),
    key("witness", Kind::List, ""),
];

/// Keys without effect that earlier releases accept. They are validated, and setting one causes a
/// warning.
const RESERVED: &[Key] = &[
    key("audit.file", Kind::Path, ""),
    key("audit.max_age", Kind::Duration(DAY, 365 * DAY), "30d"),
    key("audit.max_events", Kind::Int(1_000, 50_000), "10000"),
    key("cert.node_ttl", Kind::Duration(DAY, 365 * DAY), "90d"),
    key("dns.forwarder_timeout", Kind::Duration(0, 10_000), "2s"),
    key("generic_resources", Kind::List, ""),
    key("image_gc.enabled", Kind::Bool, "true"),
    key("image_gc.foreign", Kind::Bool, "false"),
    key("image_gc.high", Kind::Int(1, 100), "85"),
    key("image_gc.low", Kind::Int(1, 100), "75"),
    key("image_gc.min_age", Kind::Duration(0, 365 * DAY), "24h"),
    key("image_store.enabled", Kind::Bool, "true"),
    key("image_store.max_size", Kind::Size, "20GiB"),
    key("voter_replace_after", Kind::Duration(30_000, DAY), "5m"),
];

/// The key that a scalar under `dashboard` sets.
pub(crate) const DASHBOARD: &str = "dashboard.enabled";

/// Returns all keys, sorted by path.
pub(crate) fn all() -> impl Iterator<Item = &'static Key> {
    let mut all: Vec<_> = USED.iter().chain(RESERVED).collect();
    all.sort_by_key(|key| key.path);
    all.into_iter()
}

pub(crate) fn find(path: &str) -> Option<&'static Key> {
    all().find(|key| key.path == path)
}

/// Returns the key that an environment variable such as `JACO_IPAM_POOL` sets. `JACO_SOCKET`,
/// `JACO_LOG` and `JACO_DASHBOARD` are short aliases.
pub(crate) fn of_variable(name: &str) -> Option<&'static Key> {
    let rest = name.strip_prefix("JACO_")?;
    let path = match rest {
        "SOCKET" => "unix_socket",
        "LOG" => "log_level",
        "DASHBOARD" => DASHBOARD,
        _ => {
            let spelled = |key: &&Key| key.path.replace('.', "_").eq_ignore_ascii_case(rest);
            let is_text = |key: &&Key| !matches!(key.kind, Kind::Providers | Kind::Channels);
            return all().find(spelled).filter(is_text);
        }
    };
    find(path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{channels, dns_providers};
    use std::collections::BTreeSet;

    #[test]
    fn keys_are_unique() {
        assert!(all().is_sorted_by(|first, second| first.path < second.path));
    }

    #[test]
    fn keys_keep_their_types_and_defaults() {
        let mut lines = BTreeSet::new();
        let short = Key { path: "dashboard", ..*find(DASHBOARD).unwrap() };
        for Key { path, kind, default } in all().copied().chain([short]) {
            match kind {
                Kind::Enum(words) => lines.extend(words.iter().map(|w| format!("{path}: {w}"))),
                kind => drop(lines.insert(format!("{path}: {kind:?}"))),
            }
            lines.insert(format!("{path}: {default:?} by default"));
        }
        for (kind, own) in dns_providers::KEYS_BY_TYPE {
            let keys = own.iter().chain(&dns_providers::COMMON_KEYS);
            lines.extend(keys.map(|key| format!("acme_dns.* of type {kind}: {key}")));
        }
        for (kind, keys) in channels::KEYS_BY_TYPE {
            lines.extend(keys.iter().map(|key| format!("notify.* of type {kind}: {key}")));
        }
        crate::interface::check("configuration.txt", lines);
    }

    #[test]
    fn the_manual_lists_exactly_the_ignored_keys() {
        let manual = include_str!("../../../docs/reference/configuration.md");
        let section =
            manual.split("\n## ").find(|section| section.starts_with("Ignored keys")).unwrap();
        let cells = section.lines().filter_map(|line| line.split('|').nth(1));
        let listed: Vec<_> = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect();
        assert_eq!(listed, RESERVED.iter().map(|key| key.path).collect::<Vec<_>>());
    }

    #[test]
    fn variables_find_their_keys() {
        assert_eq!(of_variable("JACO_DNS_FORWARDERS").map(|k| k.path), Some("dns.forwarders"));
        assert_eq!(of_variable("JACO_SOCKET").map(|k| k.path), Some("unix_socket"));
        assert!(of_variable("JACO_ACME_DNS").is_none());
        assert!(of_variable("JACO_NOPE").is_none());
    }
}
