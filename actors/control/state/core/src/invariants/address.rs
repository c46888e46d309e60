//! Invariant checks of address allocation.

use super::{ADDRESSES, INTERNAL, Violation, ensure};
use crate::State;
use imbl::{OrdMap, OrdSet};
use jaco_model::NodeId;
use jaco_model::entity::{Ipam, Scope};
use std::collections::BTreeSet;

impl State {
    pub(super) fn check_addresses(&self) -> Result<(), Violation> {
        self.check_ranges()?;
        self.check_scopes()?;
        self.check_mesh()?;

        for (service, ..) in self.slot_addresses.keys() {
            ensure(self.has_service(service), ADDRESSES, || {
                format!("{service:?} was removed but still has an address")
            })?;
        }
        let mut by_node: OrdMap<NodeId, OrdSet<Scope>> = OrdMap::new();
        let mut by_idle = OrdSet::new();
        for ((scope, node), block) in &self.blocks {
            by_node.entry(node.clone()).or_default().insert(scope.clone());
            by_idle.extend(block.idle_since.map(|since| (since, scope.clone(), node.clone())));
        }
        for (holds, index) in [
            (by_node == self.blocks_by_node, "blocks by node"),
            (by_idle == self.blocks_by_idle, "idle blocks"),
            (self.recomputed_free_blocks() == self.free_blocks, "free addresses"),
        ] {
            ensure(holds, INTERNAL, || format!("index of {index} is wrong"))?;
        }
        Ok(())
    }

    /// Checks that all allocated and quarantined ranges are aligned, inside the pool and disjoint.
    fn check_ranges(&self) -> Result<(), Violation> {
        let has_ipam = self.cluster.as_ref().is_some_and(|cluster| cluster.ipam.is_some());
        let mut taken: Vec<_> = self.taken_ranges().collect();
        ensure(has_ipam || taken.is_empty(), ADDRESSES, || {
            "a block exists without IPAM".to_owned()
        })?;
        let pool = self.pool();
        let mesh = self.mesh_range();
        taken.push(mesh);
        taken.sort();
        for net in &taken {
            let fits = net.trunc() == *net && pool.contains(net);
            ensure(fits, ADDRESSES, || format!("{net} is not an aligned part of {pool}"))?;
        }
        for [lower, higher] in taken.array_windows() {
            let apart = lower.broadcast() < higher.network();
            ensure(apart, ADDRESSES, || format!("{lower} and {higher} overlap"))?;
        }
        Ok(())
    }

    fn check_scopes(&self) -> Result<(), Violation> {
        let bridges: BTreeSet<&str> =
            self.scopes.values().map(|record| record.bridge.as_str()).collect();
        let is_unique = bridges.len() == self.scopes.len();
        ensure(is_unique, ADDRESSES, || "two scopes share a bridge".to_owned())?;
        let prefixes: BTreeSet<u8> = self.scopes.values().map(|record| record.prefix).collect();
        ensure(prefixes.len() <= Ipam::DISTINCT_PREFIXES, ADDRESSES, || {
            format!("blocks have {} prefixes", prefixes.len())
        })?;
        for scope in self.scopes.keys() {
            let used = self.blocks_of(scope).next().is_some();
            ensure(used, INTERNAL, || format!("{scope} is kept without a block"))?;
        }
        for ((scope, node), block) in &self.blocks {
            let prefix = self.scopes.get(scope).map(|record| record.prefix);
            ensure(prefix == Some(block.net.prefix_len()), ADDRESSES, || {
                format!("the block {} of {scope} has a different prefix than its scope", block.net)
            })?;
            ensure(self.nodes.contains_key(node), INTERNAL, || {
                format!("{} has no node", block.net)
            })?;
            let is_idle = self.attached_on(scope, node) == 0;
            ensure(is_idle == block.idle_since.is_some(), INTERNAL, || {
                format!("the block {} of {scope} on {node} is idle: {is_idle}", block.net)
            })?;
        }
        Ok(())
    }

    fn check_mesh(&self) -> Result<(), Violation> {
        let range = self.mesh_range();
        let mut addresses = BTreeSet::new();
        let mut keys = BTreeSet::new();
        for node in self.nodes.values() {
            if let Some(address) = node.mesh_address {
                ensure(range.contains(&address) && addresses.insert(address), ADDRESSES, || {
                    format!("{} has an invalid or duplicate mesh address {address}", node.name)
                })?;
            }
            if let Some(mesh) = &node.facts.mesh {
                ensure(keys.insert(&mesh.public_key), ADDRESSES, || {
                    format!("{} has the mesh key of another member", node.name)
                })?;
            }
        }
        Ok(())
    }
}
