//! The replicas and ports that remain, for a retired proxy, which cannot read a newer table.

use jaco_ingress_core::{ListenKey, ListenKind, PortTarget, Service, Table};
use jaco_model::spec::Protocol;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The names in the daemon's table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Remaining {
    replicas: BTreeSet<String>,
    /// The replicas whose connections get no time to finish.
    given_up: BTreeSet<String>,
    ports: BTreeSet<String>,
}

impl Remaining {
    pub fn of(table: &Table) -> Remaining {
        let endpoints = table.services.values().flat_map(|service| &service.endpoints);
        Remaining {
            replicas: endpoints.map(|endpoint| endpoint.instance.to_string()).collect(),
            given_up: table.given_up.iter().map(ToString::to_string).collect(),
            ports: table.ports.iter().map(|(key, target)| port_name(key, target)).collect(),
        }
    }

    /// Returns the table of a retired proxy without the replicas and ports that have gone.
    pub fn restrict(&self, table: &Table) -> Table {
        let mut table = table.clone();
        table.ports.retain(|key, target| self.ports.contains(&port_name(key, target)));
        for service in table.services.values_mut() {
            let endpoints = &mut Arc::<Service>::make_mut(service).endpoints;
            endpoints.retain(|endpoint| self.replicas.contains(&endpoint.instance.to_string()));
        }
        table.given_up = self.given_up.iter().filter_map(|name| name.parse().ok()).collect();
        table
    }
}

/// Does not use `Display` of the key, because this form must never change.
fn port_name(key: &ListenKey, target: &PortTarget) -> String {
    let protocol = if key.kind == ListenKind::Port(Protocol::Udp) { "udp" } else { "tcp" };
    format!("{protocol} {} {}/{}", key.address, target.deployment, target.service)
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_ingress_core::Endpoint;
    use jaco_model::spec::PortOptions;
    use jaco_model::{Millis, WallMs};

    fn table(replicas: &[&str], ports: &[(u16, &str)]) -> Table {
        let endpoint = |name: &&str| Endpoint {
            instance: name.parse().unwrap(),
            address: [10, 0, 0, 1].into(),
            node: "n1".into(),
            is_local: true,
            is_reserve: false,
            ready_since: WallMs(0),
            client_option: None,
        };
        let service = Service {
            deployment: "a".into(),
            name: "b".into(),
            endpoints: replicas.iter().map(endpoint).collect(),
            awaited: BTreeSet::new(),
            wanted: 2,
            drain_timeout: Millis(0),
        };
        let mut table = Table::default();
        table.services.insert(("a".into(), "b".into()), Arc::new(service));
        for (port, service) in ports {
            let kind = ListenKind::Port(Protocol::Tcp);
            let target = PortTarget {
                deployment: "a".into(),
                service: (*service).into(),
                port: 80,
                options: PortOptions::default(),
                shows_client: true,
            };
            let key = ListenKey { kind, address: ([0, 0, 0, 0], *port).into() };
            table.ports.insert(key, Arc::new(target));
        }
        table
    }

    #[test]
    fn a_retired_proxy_keeps_what_both_tables_have() {
        let old = table(&["a-b-0.g1", "a-b-1.g1"], &[(1, "b"), (2, "b"), (3, "b")]);
        let mut new = table(&["a-b-0.g1", "a-b-1.g2"], &[(1, "b"), (2, "other"), (4, "b")]);
        new.given_up.insert("a-b-1.g1".parse().unwrap());
        let restricted = Remaining::of(&new).restrict(&old);
        let common = table(&["a-b-0.g1"], &[(1, "b")]);
        assert_eq!(restricted.services, common.services);
        assert_eq!(restricted.ports, common.ports);
        assert_eq!(restricted.given_up, new.given_up);
        assert_eq!(Remaining::of(&common).ports, ["tcp 0.0.0.0:1 a/b".to_owned()].into());
    }
}
