//! Brings the kept address up to date before a member opens its ports.

use crate::Host;
use crate::address::{automatic_port, is_foreign, is_private, private_addresses};
use crate::open::is_single_node;
use jaco_membership_core::{AddressCheck, KeptAddress};
use nix::net::if_::if_nametoindex;
use std::net::SocketAddr;

/// `me` is the id of this node.
pub(crate) fn update(host: &Host, me: &str) {
    let node_dir = host.node_dir();
    let next = if is_single_node(host) {
        node_dir.kept_address().and_then(successor)
    } else if node_dir.has_kept_address_file() {
        None
    } else {
        missing_listed_address(host, me)
    };
    if let Some(next) = next {
        node_dir.keep_address(Some(&next));
    }
}

fn successor(kept: KeptAddress) -> Option<KeptAddress> {
    let has_interface = if_nametoindex(kept.interface.as_str()).is_ok();
    AddressCheck { kept, present: private_addresses() }.successor_at_start(has_interface)
}

/// Returns the automatic address in the peers file, if the host lacks it. Releases up to 0.7 store
/// it nowhere else, and do not store its interface.
fn missing_listed_address(host: &Host, me: &str) -> Option<KeptAddress> {
    let config = &host.config;
    if automatic_port(&config.cluster_addr).is_none() || !config.advertise_addr.is_empty() {
        return None;
    }
    let own = host.node_dir().peers().into_iter().find(|record| record.node.as_str() == me)?;
    let listed: SocketAddr = own.address.parse().ok()?;
    let kept = KeptAddress::new(String::new(), listed.ip());
    (is_private(listed.ip()) && is_foreign(listed)).then_some(kept)
}
