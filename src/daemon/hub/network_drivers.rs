//! Holds the drivers of the cluster network, and passes effects to those of the mesh and the ingress.

use super::{Hub, Inner};
use crate::socket_store::SocketStore;
use jaco_model::spec::Protocol;
use jaco_netmesh_core::MeshView;
use std::sync::Arc;
use std::time::Duration;

/// Time for the connections of published ports after the proxy has used up the stop timeout.
const PORTS_MIN: Duration = Duration::from_secs(1);

/// Handles of the network drivers. A driver that failed to start is `None`: its operations are
/// dropped, and containers that depend on them do not start.
#[derive(Default)]
pub(crate) struct NetworkDrivers {
    /// WireGuard, links and routes.
    pub(crate) netmesh: Option<jaco_netmesh::DriverHandle>,
    /// The WireGuard port.
    pub(crate) port: u16,
    /// nftables.
    pub(crate) firewall: Option<jaco_firewall::DriverHandle>,
    /// The DNS responder.
    pub(crate) dns: Option<jaco_dns::DriverHandle>,
    /// The HTTP proxy.
    pub(crate) ingress: Option<jaco_ingress::DriverHandle>,
    /// The balancer of published ports.
    pub(crate) ports: Option<jaco_ingress::L4>,
    /// Holds the HTTP proxy's sockets across restarts.
    pub(crate) sockets: Option<Arc<SocketStore>>,
    /// The ACME client.
    pub(crate) acme: Option<jaco_acme::AcmeDriver>,
    /// True if this node orders certificates while it is the leader.
    pub(crate) orders: Option<bool>,
}

impl Hub {
    pub(crate) fn update_drivers(&self, set: impl FnOnce(&mut NetworkDrivers)) {
        set(&mut self.inner.borrow_mut().drivers);
    }

    /// Publishes the metrics handles of the HTTP proxy, the port balancer and the DNS responder.
    pub(crate) fn publish_meters(&self) {
        let inner = self.inner.borrow();
        let proxy = inner.drivers.ingress.as_ref().map(jaco_ingress::DriverHandle::stats_reader);
        let ports = inner.drivers.ports.as_ref().map(jaco_ingress::L4::stats_reader);
        inner.channels.meters.send_replace(Some((proxy, ports)));
        inner.channels.readings.send_modify(|readings| readings.dns = inner.drivers.dns.clone());
    }

    /// Tells the ingress the port of the dashboard's server.
    pub(crate) fn set_dashboard_port(&self, port: Option<u16>) {
        self.inner.borrow().shells.ingress.send(jaco_ingress_core::Input::DashboardPort(port));
    }

    /// Holds containers back until the mesh is up.
    pub(crate) fn expect_mesh(&self) {
        self.inner.borrow_mut().member.expect_mesh();
    }

    /// Records that the mesh driver failed to start.
    pub(crate) fn mesh_failed(&self, why: String) {
        let steps = {
            let mut inner = self.inner.borrow_mut();
            inner.channels.mesh.send_modify(|mesh| mesh.fault = Some(why.clone()));
            inner.member.mesh_failed(why)
        };
        self.run(steps);
    }

    pub(crate) fn ingress_handles(&self) -> IngressHandles {
        let drivers = &self.inner.borrow().drivers;
        let ingress = drivers.ingress.clone();
        let ports = drivers.ports.clone();
        IngressHandles { ingress, ports, dns: drivers.dns.clone() }
    }

    /// Returns the mesh driver if it has started.
    pub(crate) fn netmesh(&self) -> Option<jaco_netmesh::DriverHandle> {
        self.inner.borrow().drivers.netmesh.clone()
    }
}

/// Handles of the HTTP proxy, the port balancer and the DNS responder, for shutdown.
pub(crate) struct IngressHandles {
    ingress: Option<jaco_ingress::DriverHandle>,
    ports: Option<jaco_ingress::L4>,
    dns: Option<jaco_dns::DriverHandle>,
}

impl IngressHandles {
    /// Prepares for [`IngressHandles::close`] while all ports stay open. If the proxy serves
    /// anything, it drains for `lame_duck`. Connections to published ports that are in use get up to
    /// `within`.
    pub(crate) async fn drain(&self, lame_duck: Duration, within: Duration) {
        let ingress = async {
            if let Some(ingress) = self.ingress.as_ref().filter(|ingress| ingress.serves()) {
                ingress.drain();
                tokio::time::sleep(lame_duck).await;
            }
        };
        let ports = async {
            if let Some(ports) = &self.ports {
                ports.settle(within).await;
            }
        };
        tokio::join!(ingress, ports);
    }

    /// Closes the proxy, whose active requests get up to `within`, and then the published ports,
    /// whose connections get the rest of it. DNS is last, because replicas need it to reply.
    pub(crate) async fn close(&self, within: Duration) {
        let began = tokio::time::Instant::now();
        if let Some(ingress) = &self.ingress {
            ingress.stop(within).await;
        }
        if let Some(ports) = &self.ports {
            ports.stop(within.saturating_sub(began.elapsed()).max(within.min(PORTS_MIN))).await;
        }
        if let Some(dns) = &self.dns {
            dns.stop().await;
        }
    }
}

impl Inner {
    pub(super) fn netmesh(&self, effect: jaco_netmesh_core::Effect) {
        let Some(driver) = &self.drivers.netmesh else { return };
        match effect {
            jaco_netmesh_core::Effect::PublishStatus(view) => self.publish_mesh(&view, driver),
            effect => driver.run(effect),
        }
    }

    /// Passes the mesh facts to the runtime, which reports them, and publishes the full view.
    fn publish_mesh(&self, view: &MeshView, driver: &jaco_netmesh::DriverHandle) {
        if let Some(path_mtu) = view.path_mtu {
            let facts = driver.facts(self.drivers.port, path_mtu);
            let input = jaco_runtime_core::Input::Mesh(facts);
            self.shells.runtime.send(input);
        }
        if let Some(why) = &view.fault {
            tracing::warn!(why, "the mesh is not in its desired state");
        }
        self.channels.mesh.send_replace(view.clone());
    }

    pub(super) fn ingress(&self, effect: jaco_ingress_core::Effect) {
        use jaco_ingress_core::{Effect, Input, ListenKind};
        if let Some(l4) = &self.drivers.ports {
            match &effect {
                Effect::Serve(table) => {
                    l4.serve(table.clone());
                    // A rebuilt core does not close the ports that only its predecessor opened.
                    let unpublished =
                        l4.counts().into_keys().filter(|key| !table.ports.contains_key(key));
                    unpublished.for_each(|key| l4.close(key));
                }
                Effect::Listen { op, key } if matches!(key.kind, ListenKind::Port(_)) => {
                    let op = *op;
                    let mailbox = self.shells.ingress.clone();
                    l4.open(*key, move |result| {
                        let result = result.map_err(|error| jaco_ingress::listen_error(&error));
                        mailbox.send(Input::Listening { op, result });
                    });
                }
                Effect::Unlisten { key } => l4.close(*key),
                Effect::Listen { .. } | Effect::ReportListenErrors(_) => {}
            }
        }
        if let Effect::ReportListenErrors(closed) = &effect {
            // The map includes earlier failures, so log only the changes.
            let before = self.channels.closed.borrow().clone();
            for (key, fault) in closed.iter().filter(|(key, fault)| before.get(key) != Some(fault))
            {
                let key = key.to_string();
                let why = &fault.message;
                tracing::warn!(target: "ingress", key, why, "cannot listen on an address");
            }
            self.channels.closed.send_replace(closed.clone());
        }
        let (Some(driver), Some(store)) = (&self.drivers.ingress, &self.drivers.sockets) else {
            return;
        };
        match effect {
            Effect::Listen { key, .. } => {
                driver.run(effect);
                if let Some(socket) = driver.socket(key) {
                    store.add_for_proxy(key.address, &socket.into());
                }
            }
            Effect::Unlisten { key } => {
                driver.run(effect);
                if !matches!(key.kind, ListenKind::Port(_)) {
                    store.remove((Protocol::Tcp, key.address));
                }
            }
            Effect::Serve(_) | Effect::ReportListenErrors(_) => driver.run(effect),
        }
    }
}
