//! Golden-file commands for published ports, and the nodes' answers about their listeners.

use crate::world::World;
use jaco_fixtures as fixtures;
use jaco_model::NodeId;
use jaco_model::entity::NodeStatus;
use jaco_model::spec::{PortMode, PortSpec, Protocol};
use jaco_why::{BindFailure, ClosedSocket, Listener, ListenerAnswers, ListenerStatus};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

impl World {
    /// Runs `ports [IP:]PORT[/udp|/host] …`, which replaces the ports of shop/web.
    pub(crate) fn set_ports(&mut self, ports: &[&str]) {
        for (key, mut revision) in self.state.revisions.clone() {
            let spec = Arc::make_mut(&mut Arc::make_mut(&mut revision).spec);
            if let Some(web) = spec.services.get_mut("web") {
                web.ports = ports.iter().copied().map(port).collect();
            }
            self.state.revisions.insert(key, revision);
        }
    }
}

fn port(text: &str) -> PortSpec {
    let (address, suffix) = text.split_once('/').unwrap_or((text, ""));
    let (ip, number) = address.split_once(':').unzip();
    PortSpec {
        host_ip: ip.map(|ip| ip.parse().unwrap()),
        protocol: if suffix == "udp" { Protocol::Udp } else { Protocol::Tcp },
        mode: if suffix == "host" { PortMode::Host } else { PortMode::Ingress },
        ..fixtures::port(8080, Some(number.unwrap_or(address).parse().unwrap()))
    }
}

/// Returns the answers of the nodes that are up and respond.
pub(crate) fn answers(world: &World, listeners: &[Listener]) -> ListenerAnswers {
    let responding = world
        .state
        .nodes
        .values()
        .filter(|node| node.status != NodeStatus::Down && !world.silent.contains_key(&node.id));
    let answer =
        |node: &NodeId| listeners.iter().map(|listener| status(world, node, *listener)).collect();
    responding.map(|node| (node.id.clone(), answer(&node.id))).collect()
}

/// Applies `sees NODE port NUMBER STATUS…`. A listener without such a line is open.
fn status(world: &World, node: &NodeId, listener: Listener) -> ListenerStatus {
    let address = match listener {
        Listener::Http => (Ipv4Addr::UNSPECIFIED, PortSpec::HTTP).into(),
        Listener::Https => (Ipv4Addr::UNSPECIFIED, PortSpec::HTTPS).into(),
        Listener::Port(_, address) => address,
    };
    let subject = ["port".to_owned(), address.port().to_string()];
    let mut own = world.overrides.iter().filter(|(owner, _)| owner == node);
    let Some((_, words)) = own.rfind(|(_, words)| words.starts_with(&subject)) else {
        return ListenerStatus::Open;
    };
    let closed = |cause| ListenerStatus::Closed(ClosedSocket { address, cause });
    match Vec::from_iter(words[2..].iter().map(String::as_str))[..] {
        ["absent"] => ListenerStatus::Absent,
        ["opening"] => ListenerStatus::Opening,
        ["held"] => closed(BindFailure::InUse),
        ["program", name] => closed(BindFailure::Program(name.to_owned())),
        ["container", name] => closed(BindFailure::Container(name.to_owned())),
        ["ipv6", name] => ListenerStatus::PartlyOpen(ClosedSocket {
            address: SocketAddr::from((Ipv6Addr::UNSPECIFIED, address.port())),
            cause: BindFailure::Program(name.to_owned()),
        }),
        _ => panic!("unknown status: {words:?}"),
    }
}
