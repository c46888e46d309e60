//! The input of the label readers: the labels, ports and mounts of a service.

use crate::compile::deploy::service::Draft;
use crate::compile::deploy::service_index::Services;
use crate::node::{Node, Value};
use jaco_model::spec::{NetworkMode, PortSpec, Protocol};
use std::collections::BTreeMap;

/// A service with access to the labels, ports and mounts that a proxy reads.
pub(super) struct LabelledService<'d> {
    pub(super) draft: &'d Draft,
    node: &'d Node,
}

impl<'d> LabelledService<'d> {
    pub(super) fn all(services: &Services<'d>, compose: &'d Node) -> Vec<LabelledService<'d>> {
        let entries = compose.get("services").into_iter().flat_map(Node::entries);
        let nodes: BTreeMap<_, _> =
            entries.map(|entry| (entry.key.as_str(), &entry.value)).collect();
        let labelled = |draft: &'d Draft| {
            Some(LabelledService { draft, node: nodes.get(draft.name.as_str())? })
        };
        services.iter().filter_map(labelled).collect()
    }

    /// `labels`, then `deploy.labels`.
    pub(super) fn labels(&self) -> impl Iterator<Item = (&'d str, &'d str)> {
        let all = self.draft.container.labels.iter().chain(&self.draft.deploy.labels);
        all.map(|(key, value)| (key.as_str(), value.trim()))
    }

    /// The TCP entries of `ports`.
    pub(super) fn ports(&self) -> impl Iterator<Item = &'d PortSpec> {
        self.draft
            .ports
            .iter()
            .map(|port| &port.value)
            .filter(|port| port.protocol == Protocol::Tcp)
    }

    /// The TCP ports that `ports` and `expose` name. Of a range in `expose`, only the ends.
    pub(super) fn declared_ports(&self) -> Vec<u16> {
        let exposed = self.node.get("expose").into_iter().flat_map(scalars);
        let exposed = exposed.filter(|entry| !entry.ends_with("/udp"));
        let ends =
            exposed.flat_map(|entry| entry.split(['-', '/'])).filter_map(|end| end.parse().ok());
        ends.chain(self.ports().map(|port| port.target)).collect()
    }

    /// Returns true if an entry of the service's `volumes`, `configs` or `secrets` contains `part`.
    pub(super) fn mounts(&self, part: &str) -> bool {
        let lists =
            ["volumes", "configs", "secrets"].into_iter().filter_map(|key| self.node.get(key));
        lists.flat_map(scalars).any(|text| text.contains(part))
    }

    /// For the service of a proxy, returns the reason why not everybody could reach it. `port`
    /// selects one port of the container.
    pub(super) fn limited_reach(&self, port: Option<u16>) -> Option<String> {
        if self.draft.container.network_mode == NetworkMode::Host {
            return None;
        }
        let name = &self.draft.name;
        let is_web =
            |entry: &PortSpec| port.map_or(entry.is_fallback(), |port| entry.target == port);
        let ports: Vec<_> = self.ports().filter(|entry| is_web(entry)).collect();
        let is_open =
            |entry: &PortSpec| entry.host_ip.is_none_or(|address| address.is_unspecified());
        let has_open_entry =
            |target: u16| ports.iter().any(|entry| entry.target == target && is_open(entry));
        let limited = ports.iter().find(|entry| !has_open_entry(entry.target));
        match limited.and_then(|entry| entry.host_ip) {
            Some(address) => Some(format!("{name} was published only on {address}")),
            None => ports.is_empty().then(|| format!("{name} was not reached by a published port")),
        }
    }
}

fn scalars(node: &Node) -> Vec<&str> {
    match &node.value {
        Value::Null => Vec::new(),
        Value::Scalar { text, .. } => vec![text],
        Value::List(items) => items.iter().flat_map(scalars).collect(),
        Value::Map(entries) => entries.iter().flat_map(|entry| scalars(&entry.value)).collect(),
    }
}
