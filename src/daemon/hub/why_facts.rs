//! Copies from the hub what `jaco why` and the check of ports read on this node.

use super::Hub;
use jaco_inspect::{FactSources, ListenerSources};
use jaco_kit::Supervisor;

impl Hub {
    pub(crate) fn listener_sources(&self) -> ListenerSources {
        let inner = self.inner.borrow();
        let proxy = inner.channels.proxy.borrow().clone();
        ListenerSources {
            open: proxy.map(|proxy| proxy.open_listeners()).unwrap_or_default(),
            closed: inner.channels.closed.borrow().clone(),
            engine: inner.engine.engine(),
        }
    }

    pub(crate) fn fact_sources(&self) -> FactSources {
        let inner = self.inner.borrow();
        FactSources {
            state: self.state(),
            data_dir: inner.data_dir.clone(),
            suspects: inner.channels.suspects.borrow().clone(),
            firewall: inner.member.firewall_status().cloned(),
            netmesh: inner.drivers.netmesh.clone(),
            mesh: inner.channels.mesh.borrow().clone(),
            dns: inner.drivers.dns.clone(),
            engine: inner.engine.clone(),
            proxy: inner.channels.proxy.borrow().clone(),
            closed: inner.channels.closed.borrow().clone(),
            orders: inner.drivers.orders,
            children: inner.channels.supervisor.iter().flat_map(Supervisor::children).collect(),
        }
    }
}
