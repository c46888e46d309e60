//! The difference between two tables, which the daemon sends to its proxy.
//!
//! Only equal builds exchange tables, so the serialized form may change.

use crate::build_table::OptionsInterner;
use crate::cluster_clients::ClusterClients;
use crate::listeners::ListenKey;
use crate::name_index::NameIndex;
use crate::readiness::Readiness;
use crate::route_watch::ProbeMode;
use crate::table::{PortTarget, Route, Service, Table, TableOrigin, VirtualHost};
use jaco_model::spec::EntryAddress;
use jaco_model::{DeploymentName, InstanceId, ServiceName};
use jaco_queries::TicketSecret;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

/// New values by key. `None` removes the key.
type Changes<K, V> = Vec<(K, Option<Arc<V>>)>;

/// The changes that turn one table into another.
#[derive(Serialize, Deserialize)]
pub struct TableDelta {
    /// True if the changes apply to an empty table.
    is_whole: bool,
    origin: TableOrigin,
    readiness: Readiness,
    virtual_hosts: Changes<String, VirtualHost>,
    services: Changes<(DeploymentName, ServiceName), Service>,
    ports: Changes<ListenKey, PortTarget>,
    given_up: BTreeSet<InstanceId>,
    probe_mode: ProbeMode,
    entry: Option<EntryAddress>,
    cluster_clients: ClusterClients,
    tokens: Vec<((String, String), String)>,
    ticket_secret: Option<[u8; 32]>,
}

impl TableDelta {
    /// Compares by pointer. Without `before`, the delta replaces any table.
    pub fn between(before: Option<&Table>, now: &Table) -> TableDelta {
        let is_whole = before.is_none();
        let empty = Table::default();
        let before = before.unwrap_or(&empty);
        TableDelta {
            is_whole,
            origin: now.origin,
            readiness: now.readiness,
            virtual_hosts: host_changes(&before.virtual_hosts, &now.virtual_hosts),
            services: changes(&before.services, &now.services),
            ports: changes(&before.ports, &now.ports),
            given_up: now.given_up.clone(),
            probe_mode: now.probe_mode,
            entry: now.entry,
            cluster_clients: now.cluster_clients.clone(),
            tokens: now.tokens.clone().into_iter().collect(),
            ticket_secret: now.ticket_secret.as_ref().map(|secret| secret.0),
        }
    }

    /// Returns the changed table. The values that the delta does not name keep their `Arc`.
    pub fn apply(self, before: &Table) -> Table {
        let mut table = if self.is_whole { Table::default() } else { before.clone() };
        table.origin = self.origin;
        table.readiness = self.readiness;
        if !self.virtual_hosts.is_empty() {
            table.virtual_hosts = with_host_changes(table.virtual_hosts, self.virtual_hosts);
        }
        apply_changes(&mut table.services, self.services);
        apply_changes(&mut table.ports, self.ports);
        table.given_up = self.given_up;
        table.probe_mode = self.probe_mode;
        table.entry = self.entry;
        table.cluster_clients = self.cluster_clients;
        table.tokens = self.tokens.into_iter().collect();
        table.ticket_secret = self.ticket_secret.map(TicketSecret);
        table
    }
}

impl fmt::Debug for TableDelta {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TableDelta").field("origin", &self.origin).finish_non_exhaustive()
    }
}

fn is_same<V>(before: Option<&Arc<V>>, now: &Arc<V>) -> bool {
    before.is_some_and(|before| Arc::ptr_eq(before, now))
}

fn changes<K: Ord + Clone, V>(
    before: &BTreeMap<K, Arc<V>>,
    now: &BTreeMap<K, Arc<V>>,
) -> Changes<K, V> {
    let removed = before.keys().filter(|key| !now.contains_key(key));
    let changed = now.iter().filter(|(key, value)| !is_same(before.get(key), value));
    let changed = changed.map(|(key, value)| (key.clone(), Some(value.clone())));
    removed.map(|key| (key.clone(), None)).chain(changed).collect()
}

fn apply_changes<K: Ord, V>(map: &mut BTreeMap<K, Arc<V>>, changes: Changes<K, V>) {
    for (key, value) in changes {
        match value {
            Some(value) => map.insert(key, value),
            None => map.remove(&key),
        };
    }
}

fn host_changes(
    before: &NameIndex<Arc<VirtualHost>>,
    now: &NameIndex<Arc<VirtualHost>>,
) -> Changes<String, VirtualHost> {
    let removed = before.iter().filter(|host| now.get(&host.domain).is_none());
    let changed = now.iter().filter(|host| !is_same(before.get(&host.domain), host));
    let changed = changed.map(|host| (host.domain.clone(), Some(host.clone())));
    removed.map(|host| (host.domain.clone(), None)).chain(changed).collect()
}

fn with_host_changes(
    hosts: NameIndex<Arc<VirtualHost>>,
    mut changes: Changes<String, VirtualHost>,
) -> NameIndex<Arc<VirtualHost>> {
    let mut options = OptionsInterner::default();
    for host in changes.iter_mut().filter_map(|(_, host)| host.as_mut()) {
        share_options(Arc::make_mut(host), &mut options);
    }
    let mut by_domain = hosts.into_iter().map(|host| (host.domain.clone(), host)).collect();
    apply_changes(&mut by_domain, changes);
    by_domain.into_values().collect()
}

/// Lets routes with equal options share them again, as they did before they were serialized.
fn share_options(host: &mut VirtualHost, options: &mut OptionsInterner) {
    let shared = host.routes.iter().map(|route| {
        let mut route = Route::clone(route);
        route.spec.options = options.intern(&route.spec.options);
        Arc::new(route)
    });
    host.routes = shared.collect();
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::listeners::ListenKind;
    use jaco_fixtures as fixtures;
    use jaco_model::spec::{PortOptions, Protocol, TlsMode};

    fn host(domain: &str, body_limit: u64) -> Arc<VirtualHost> {
        let mut spec = fixtures::route(domain, "", TlsMode::Off);
        spec.options.body_limit = Some(body_limit);
        let route = Route::new("shop".into(), &spec, Arc::new(spec.options.clone()));
        Arc::new(VirtualHost {
            domain: domain.to_owned(),
            owner: "shop".into(),
            tls: TlsMode::Off,
            certificate: None,
            routes: [Arc::new(route)].into_iter().collect(),
        })
    }

    fn table(hosts: &[&Arc<VirtualHost>], ports: &[u16]) -> Table {
        let published = |port: &u16| {
            let kind = ListenKind::Port(Protocol::Tcp);
            let target = PortTarget {
                deployment: "shop".into(),
                service: "db".into(),
                port: *port,
                options: PortOptions::default(),
                shows_client: true,
            };
            (ListenKey { kind, address: ([0, 0, 0, 0], *port).into() }, Arc::new(target))
        };
        Table {
            virtual_hosts: hosts.iter().copied().cloned().collect(),
            ports: ports.iter().map(published).collect(),
            tokens: [(("a.test".to_owned(), "token".to_owned()), "key".to_owned())].into(),
            cluster_clients: ClusterClients { pool: None, nodes: [[192, 0, 2, 2].into()].into() },
            ticket_secret: Some(TicketSecret([7; 32])),
            ..Table::default()
        }
    }

    /// Sends the difference to a proxy that has `received`, and checks its new table.
    fn send(before: Option<&Table>, now: &Table, received: &Table) -> Table {
        let bytes = serde_json::to_vec(&TableDelta::between(before, now)).unwrap();
        let table = serde_json::from_slice::<TableDelta>(&bytes).unwrap().apply(received);
        assert_eq!(table.virtual_hosts, now.virtual_hosts);
        assert_eq!(table.ports, now.ports);
        assert_eq!(table.cluster_clients, now.cluster_clients);
        assert_eq!(table.tokens, now.tokens);
        assert_eq!(table.ticket_secret, now.ticket_secret);
        table
    }

    #[test]
    fn a_delta_adds_changes_and_removes_and_leaves_the_rest_alone() {
        let kept = host("kept.test", 1);
        let first = table(&[&kept, &host("changed.test", 1), &host("gone.test", 1)], &[1, 2]);
        let second = table(&[&kept, &host("changed.test", 2), &host("new.test", 1)], &[2, 3]);
        let received = send(None, &first, &Table::default());
        let changed = send(Some(&first), &second, &received);
        let kept = |table: &Table| table.virtual_hosts.get("kept.test").unwrap().clone();
        assert!(Arc::ptr_eq(&kept(&received), &kept(&changed)));
    }

    #[test]
    fn the_first_table_of_a_daemon_replaces_that_of_its_predecessor() {
        let inherited = table(&[&host("gone.test", 1)], &[1]);
        let received =
            send(None, &table(&[&host("a.test", 1), &host("b.test", 1)], &[]), &inherited);
        let options = |domain| &received.route(domain, "").unwrap().spec.options;
        assert!(Arc::ptr_eq(options("a.test"), options("b.test")));
    }
}
