//! The IPv4 option that carries a client's address from the port balancer to the firewall of the
//! replica's node (ADR 0031).

use crate::entity::{MeshKind, Node};
use serde::{Deserialize, Serialize};
use std::net::Ipv4Addr;

/// The first byte of an IPv4 header with the option: version 4, seven words.
pub const VERSION_AND_LENGTH: u8 = 0x47;

/// The two forms of the option. Both types are reserved for experiments (RFC 4727).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClientOption {
    /// Crosses the mesh as it is.
    Plain = 30,
    /// Is hidden by the sender's mesh helper and restored by the receiver's, because the userspace
    /// tunnel drops incoming packets with options. This type is copied into every fragment.
    Masked = 158,
}

impl ClientOption {
    /// Turns the prefix of either form into that of [`ClientOption::Plain`].
    pub const PREFIX_MASK: [u8; 4] = [0xff, 0xff, 0x7f, 0xff];

    /// Returns the form that gets from one node to another, or `None` if neither does.
    pub fn between(from: &Node, to: &Node) -> Option<ClientOption> {
        if from.id == to.id {
            return Some(ClientOption::Plain);
        }
        match (from.facts.mesh.as_ref()?.kind, to.facts.mesh.as_ref()?.kind) {
            (_, MeshKind::Kernel) => Some(ClientOption::Plain),
            (MeshKind::Userspace, MeshKind::Userspace) => Some(ClientOption::Masked),
            (MeshKind::Kernel, MeshKind::Userspace) => None,
        }
    }

    /// Returns the bytes before the address: two of padding, the type and the length.
    pub fn prefix(self) -> [u8; 4] {
        [1, 1, self as u8, 6]
    }

    pub fn encode(self, client: Ipv4Addr) -> Vec<u8> {
        [self.prefix(), client.octets()].concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entity::MeshFacts;

    fn node(name: &str, kind: MeshKind) -> Node {
        let mut node = Node::new(name.into(), name.into(), 1);
        node.facts.mesh = Some(MeshFacts { public_key: String::new(), port: 1, kind, mtu: 1_420 });
        node
    }

    #[test]
    fn no_option_is_sent_to_a_tunnel_that_would_drop_it() {
        let kernel = node("k", MeshKind::Kernel);
        let [a, b] = ["a", "b"].map(|name| node(name, MeshKind::Userspace));
        assert_eq!(ClientOption::between(&kernel, &a), None);
        assert_eq!(ClientOption::between(&b, &a), Some(ClientOption::Masked));
        assert_eq!(ClientOption::between(&a, &a), Some(ClientOption::Plain));
        assert_eq!(ClientOption::between(&a, &kernel), Some(ClientOption::Plain));
    }
}
