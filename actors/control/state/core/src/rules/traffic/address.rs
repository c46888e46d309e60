//! IPAM queries: allocated blocks, idle blocks and free addresses.

use crate::apply::replay;
use crate::{FreeBlocks, State};
use imbl::OrdSet;
use ipnet::Ipv4Net;
use jaco_model::entity::{Block, Instance, Ipam, NodeFacts, Scope, ScopeRecord};
use jaco_model::{ErrorCode, Fault, Millis, NodeId, WallMs};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

/// Time for which a block is kept after the last replica of its scope has left the node.
pub(crate) const IDLE_KEPT: Millis = Millis::secs(10 * 60);

/// Number of scopes listed in the error for an exhausted pool.
const USERS_NAMED: usize = 10;

impl State {
    /// Returns the IPAM configuration, or the default if there is none yet.
    pub fn ipam(&self) -> Ipam {
        self.cluster.as_ref().and_then(|cluster| cluster.ipam).unwrap_or_default()
    }

    /// Returns the range that contains all container and mesh addresses.
    pub fn pool(&self) -> Ipv4Net {
        self.ipam().pool
    }

    /// Returns the range of the nodes' mesh addresses.
    pub fn mesh_range(&self) -> Ipv4Net {
        self.ipam().mesh_range()
    }

    /// Returns the IPAM configuration with the pool grown to the prefix in `text`.
    ///
    /// # Errors
    ///
    /// `validation_failed` unless it is a valid superset of the pool, and `pool_conflict` if it adds
    /// the address of a node.
    pub fn grown_ipam(&self, text: &str) -> Result<Ipam, Fault> {
        let invalid = |message: String, reason: &str| {
            let fault = Fault::new(ErrorCode::ValidationFailed, message);
            fault.with("field", Ipam::POOL_SETTING).with("reason", reason)
        };
        let Some(old) = self.cluster.as_ref().and_then(|cluster| cluster.ipam) else {
            return Err(Fault::new(ErrorCode::ClusterUninitialized, "there is no pool yet"));
        };
        let Ok(pool) = text.parse::<Ipv4Net>() else {
            return Err(invalid(format!("the pool {text:?} is not an IPv4 prefix"), "format"));
        };
        if pool == old.pool {
            return Ok(old);
        }
        let grown = Ipam { pool, mesh: Some(old.mesh_range()), ..old };
        grown.check()?;
        if !pool.contains(&old.pool) {
            let message = format!("the pool can only grow: {pool} does not contain {}", old.pool);
            return Err(invalid(message, "range"));
        }
        let is_added = |address: &Ipv4Addr| pool.contains(address) && !old.pool.contains(address);
        for node in self.nodes.values() {
            if let Some(address) = host_addresses(&node.facts).find(is_added) {
                let message =
                    format!("the pool {pool} contains {address}, an address of {}", node.name);
                let fault = Fault::new(ErrorCode::PoolConflict, message);
                return Err(fault.with("pool", pool).with_host(&node.name));
            }
        }
        Ok(grown)
    }

    /// Returns the record of a scope, or `None` if it has no block on any node.
    pub fn scope(&self, scope: &Scope) -> Option<&Arc<ScopeRecord>> {
        self.scopes.get(scope)
    }

    /// Returns the block of a scope on a node.
    pub fn block(&self, scope: &Scope, node: &NodeId) -> Option<&Arc<Block>> {
        self.blocks.get(&(scope.clone(), node.clone()))
    }

    /// Returns the blocks of a scope, sorted by node.
    pub fn blocks_of<'a>(
        &'a self,
        scope: &Scope,
    ) -> impl Iterator<Item = (&'a NodeId, &'a Block)> + use<'a> {
        let scope = scope.clone();
        let first = (scope.clone(), NodeId::new(""));
        let range = self.blocks.range(first..).take_while(move |(key, _)| key.0 == scope);
        range.map(|((_, node), block)| (node, block.as_ref()))
    }

    /// Returns the blocks of a node, sorted by scope.
    pub fn blocks_on<'a>(
        &'a self,
        node: &NodeId,
    ) -> impl Iterator<Item = (&'a Scope, &'a Block)> + use<'a> {
        let node = node.clone();
        let scopes = self.blocks_by_node.get(&node).into_iter().flat_map(OrdSet::iter);
        scopes.filter_map(move |scope| {
            let block = self.blocks.get(&(scope.clone(), node.clone()))?;
            Some((scope, block.as_ref()))
        })
    }

    /// Returns the scopes of an instance, in the order of its networks.
    pub fn scopes_of(&self, instance: &Instance) -> Vec<Scope> {
        let specs = self.specs_of(instance);
        specs.map(|(spec, service)| spec.scopes_of(service)).unwrap_or_default()
    }

    /// Counts the instances with an address in a scope on a node, including stopping ones.
    pub fn attached_on(&self, scope: &Scope, node: &NodeId) -> u32 {
        let joins = |instance: &&Arc<Instance>| self.scopes_of(instance).contains(scope);
        u32::try_from(self.instances_on(node).filter(joins).count()).unwrap_or(u32::MAX)
    }

    /// Returns the prefix length of a scope's blocks. The first block fixes it. Until then it comes
    /// from the owner's current revision or the cluster default.
    pub fn block_prefix(&self, scope: &Scope) -> u8 {
        if let Some(record) = self.scopes.get(scope) {
            return record.prefix;
        }
        let usual = self.ipam().block_prefix;
        let owner = self.current(&scope.deployment);
        let network = owner.and_then(|record| record.spec.networks.get(scope.key()));
        let (low, high) = Ipam::BLOCK_PREFIXES;
        let wanted = network.and_then(|network| network.block_prefix);
        let Some(wanted) = wanted.filter(|prefix| (low..=high).contains(prefix)) else {
            return usual;
        };
        let mut in_use: BTreeSet<u8> = self.scopes.values().map(|record| record.prefix).collect();
        in_use.extend([usual, wanted]);
        if in_use.len() > Ipam::DISTINCT_PREFIXES { usual } else { wanted }
    }

    /// Returns the blocks that can be allocated at cluster time `at`.
    pub fn free_blocks_at(&self, at: WallMs) -> FreeBlocks {
        let mut free_blocks = self.free_blocks.clone();
        for over in self.quarantine.values().filter(|held| held.until <= at) {
            free_blocks.release(over.net);
        }
        free_blocks
    }

    /// Builds the error for a pool without a free block of this prefix length at cluster time `at`.
    pub fn pool_exhausted(&self, prefix: u8, at: WallMs) -> Fault {
        let pool = self.pool();
        let held = self.quarantine.values().filter(|held| held.until > at);
        let quarantined: u64 =
            held.map(|held| 1_u64 << 32_u32.saturating_sub(u32::from(held.net.prefix_len()))).sum();
        let mut users: BTreeMap<&Scope, u64> = BTreeMap::new();
        for (scope, _) in self.blocks.keys() {
            *users.entry(scope).or_default() += 1;
        }
        let mut users: Vec<_> = users.into_iter().collect();
        users.sort_by(|a, b| b.1.cmp(&a.1).then_with(|| a.0.cmp(b.0)));
        let users: Vec<String> =
            users.iter().take(USERS_NAMED).map(|(scope, n)| format!("{scope}: {n}")).collect();
        let can_grow =
            !self.predates(replay::POOL_GROWTH) && pool.prefix_len() > Ipam::POOL_PREFIXES.0;
        let hint = if quarantined > 0 {
            "addresses that were given back are free again within a minute"
        } else if can_grow && let Some(doubled) = pool.supernet() {
            &format!("run `jaco cluster set ipam_pool={doubled}`, or remove unused deployments")
        } else {
            "remove deployments or networks that are not needed, or put them on fewer nodes"
        };
        let message = format!("no block of /{prefix} is left in the pool {pool}");
        Fault::new(ErrorCode::SubnetPoolExhausted, message)
            .with("pool", pool)
            .with("needed", format!("/{prefix}"))
            .with("free", self.free_blocks_at(at).addresses())
            .with("quarantined", quarantined)
            .with("largest_users", users.join(", "))
            .with("hint", hint)
    }
}

/// Returns the IPv4 addresses that a node has reported.
fn host_addresses(facts: &NodeFacts) -> impl Iterator<Item = Ipv4Addr> {
    all_host_addresses(facts).filter_map(|address| match address {
        IpAddr::V4(address) => Some(address),
        IpAddr::V6(_) => None,
    })
}

/// Returns the addresses of both families that a node has reported.
pub fn all_host_addresses(facts: &NodeFacts) -> impl Iterator<Item = IpAddr> {
    let advertised = [&facts.address, &facts.api_address].into_iter();
    let advertised = advertised.flat_map(|address| address.parse::<SocketAddr>());
    let sockets = advertised.chain(facts.endpoints.iter().copied());
    sockets.map(|socket| socket.ip()).chain(facts.other_addresses.iter().copied().map(IpAddr::V4))
}
