//! Copies from the hub what `jaco why` reads on this node.

use super::Hub;
use jaco_inspect::FactSources;
use jaco_kit::Supervisor;

impl Hub {
    pub(crate) fn fact_sources(&self) -> FactSources {
        let inner = self.inner.borrow();
        FactSources {
            state: self.state(),
            suspects: inner.channels.suspects.borrow().clone(),
            firewall: inner.member.firewall_status().cloned(),
            netmesh: inner.drivers.netmesh.clone(),
            mesh: inner.channels.mesh.borrow().clone(),
            dns: inner.drivers.dns.clone(),
            engine: inner.engine.clone(),
            ingress: inner.drivers.ingress.clone(),
            closed: inner.channels.closed.borrow().clone(),
            orders: inner.drivers.orders,
            children: inner.channels.supervisor.iter().flat_map(Supervisor::children).collect(),
        }
    }
}
