//! The default ports of JACO that services can publish, because the nodes listen elsewhere.

use jaco_model::entity::Node;
use jaco_state::State;

/// Returns those of the ports 7000, 7001 and 51820 that every node has moved away from.
pub fn freed_ports(state: &State) -> Vec<u16> {
    let is_freed = |(index, port): &(usize, u16)| {
        state.nodes.values().map(|node| ports_of(node)).all(|own| {
            // A listener that is closed may still open on its default port.
            own[*index].is_some() && !own.contains(&Some(*port))
        })
    };
    if state.nodes.is_empty() {
        return Vec::new();
    }
    let defaults = [7000, 7001, 51820].into_iter().enumerate();
    defaults.filter(is_freed).map(|(_, port)| port).collect()
}

/// Returns the ports of a node's API, peer transport and mesh.
fn ports_of(node: &Node) -> [Option<u16>; 3] {
    let port = |address: &str| address.rsplit_once(':')?.1.parse().ok();
    let facts = &node.facts;
    [port(&facts.api_address), port(&facts.address), facts.mesh.as_ref().map(|mesh| mesh.port)]
}
