//! Holds the drivers of the cluster network, and passes effects to the mesh, DNS and the ingress.

use super::{Hub, Inner};
use jaco_netmesh_core::MeshView;
use jaco_proxy::{Event, ProxyHandle};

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
    /// The address of the entry.
    pub(crate) entry: Option<jaco_entry::EntryDriver>,
    /// The ACME client.
    pub(crate) acme: Option<jaco_acme::AcmeDriver>,
    /// True if this node orders certificates while it is the leader.
    pub(crate) orders: Option<bool>,
}

impl Hub {
    pub(crate) fn update_drivers(&self, set: impl FnOnce(&mut NetworkDrivers)) {
        set(&mut self.inner.borrow_mut().drivers);
    }

    /// Publishes the handles of the proxy and of the DNS responder, which has started before.
    pub(crate) fn set_proxy(&self, proxy: ProxyHandle) {
        let inner = self.inner.borrow();
        inner.channels.proxy.send_replace(Some(proxy));
        inner.channels.readings.send_modify(|readings| readings.dns = inner.drivers.dns.clone());
    }

    pub(crate) fn handle_proxy_event(&self, event: Event) {
        match event {
            Event::Ingress(input) => self.inner.borrow().shells.ingress.send(input),
            Event::FailingRoutes(failing) => {
                let now = self.now();
                let steps = self.inner.borrow_mut().member.routes_judged(now, failing);
                self.run(steps);
            }
            Event::Failed => {
                let now = self.now();
                self.inner.borrow_mut().member.proxy_failed(now);
            }
            Event::Confirmed(index) => {
                let steps = self.inner.borrow_mut().member.proxy_confirmed(index);
                self.run(steps);
            }
        }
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

    /// Returns the DNS responder if it has started.
    pub(crate) fn dns(&self) -> Option<jaco_dns::DriverHandle> {
        self.inner.borrow().drivers.dns.clone()
    }

    /// Returns the mesh driver if it has started.
    pub(crate) fn netmesh(&self) -> Option<jaco_netmesh::DriverHandle> {
        self.inner.borrow().drivers.netmesh.clone()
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

    pub(super) fn dns(&self, effect: jaco_dns_core::Effect) {
        if let jaco_dns_core::Effect::Serve(zones) = &effect {
            // The proxy gets both in one message, so the first zones must not come earlier.
            self.tell_proxy_if_alone();
            if let Some(proxy) = &*self.channels.proxy.borrow() {
                proxy.set_zones(zones.clone());
            }
        }
        if let Some(driver) = &self.drivers.dns {
            driver.run(effect);
        }
    }

    pub(super) fn tell_proxy_if_alone(&self) {
        if let Some(proxy) = &*self.channels.proxy.borrow() {
            proxy.set_alone(self.member.state().nodes.keys().eq([&self.me]));
        }
    }

    pub(super) fn ingress(&self, effect: jaco_ingress_core::Effect) {
        if let jaco_ingress_core::Effect::DialPeers { op, peers } = effect {
            return self.dial_peers(op, peers);
        }
        if let jaco_ingress_core::Effect::ReportListenErrors(closed) = &effect {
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
        if let Some(proxy) = &*self.channels.proxy.borrow() {
            proxy.run(effect);
        }
    }
}
