//! Lists the ports that the engine publishes for any container.

use crate::engine::Engine;
use crate::error::fault;
use bollard::models::PortSummaryTypeEnum;
use bollard::query_parameters::ListContainersOptionsBuilder;
use jaco_model::spec::Protocol;
use jaco_runtime_core::EngineFault;
use std::collections::BTreeMap;

impl Engine {
    /// Returns the name of the running container behind each published port of the host.
    pub async fn published_ports(&self) -> Result<BTreeMap<(Protocol, u16), String>, EngineFault> {
        let options = ListContainersOptionsBuilder::new().build();
        let listed = self.query_client().list_containers(Some(options)).await;
        let mut owners = BTreeMap::new();
        for container in listed.map_err(|error| fault("list", &error))? {
            let Some(name) = container.names.iter().flatten().next() else { continue };
            for port in container.ports.iter().flatten() {
                let protocol = match port.typ {
                    Some(PortSummaryTypeEnum::TCP) => Protocol::Tcp,
                    Some(PortSummaryTypeEnum::UDP) => Protocol::Udp,
                    _ => continue,
                };
                if let Some(number) = port.public_port {
                    owners.insert((protocol, number), name.trim_start_matches('/').to_owned());
                }
            }
        }
        Ok(owners)
    }
}
