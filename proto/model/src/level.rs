//! Feature levels: which commands, fields and rules every member of a cluster knows.
//!
//! The level is a fact of the cluster (`ClusterMeta::feature_level`). Members of several versions
//! run together because nothing is written that needs a level above it, and because a changed rule
//! of the state machine holds from its level on: one entry has one result on all of them.
//!
//! | level | since | what came with it |
//! |---|---|---|
//! | 1 | 0.1.0 | the first release |
//! | 2 | 0.2.0 | `timeouts.min_rate` of routes; steps of cluster time that a majority agrees to; since when nodes are down; indexes of replicas used again; care of nodes and volumes |
//! | 3 | 0.3.0 | settings of the whole cluster; leases of singletons; `partition: stop`; audit events of the rebalancer; open ports of instances; staged successors; failures of revisions and retries; slot addresses|
//! | 4 | 0.4.0 | the content store, with files, configs and secrets of services; networks of the cluster; service templates; options of tmpfs; services on ports 80 and 443; routes from labels; DNS-01 by Cloudflare and Route 53; stored images and credentials; endpoints and other addresses of nodes |

use crate::command::{Command, Sight};
use crate::spec::{DnsMethod, RouteTimeouts};

/// The newest level that this program knows.
pub const NEWEST: u32 = 4;

/// The first level at which every member knows [`Command::SetClockBack`].
pub const CLOCK_STEPS_BACK: u32 = 2;

/// The first level at which members note since when a node is down or back.
pub const LIVENESS_TIMES: u32 = 2;

/// The first level at which replicas take the lowest free index, and volumes know whose they are.
pub const INDEX_REUSE: u32 = 2;

/// The first level at which instances say whether they run under a lease.
pub const LEASES: u32 = 3;

/// The first level at which a revision keeps why it failed, and an apply tries a failed one again.
pub const RETRIES: u32 = 3;

/// The first level at which every node holds a stop-first successor back until its turn.
pub const STAGING: u32 = 3;

/// The first level at which instances say on which ports they listen.
pub const LISTENING_PORTS: u32 = 3;

/// The first level at which every member knows the audit events of the rebalancer.
pub const REBALANCING: u32 = 3;

/// The first level at which slots have addresses, and every node translates them.
pub const SLOT_ADDRESSES: u32 = 3;

/// The first level at which every node has a content store, and runs all that docker compose does.
pub const COMPOSE: u32 = 4;

/// Programs by version: the first one that knows a level.
const SINCE: [((u32, u32, u32), u32); 4] =
    [((0, 1, 0), 1), ((0, 2, 0), 2), ((0, 3, 0), 3), ((0, 4, 0), 4)];

/// The newest level that a program of this version knows, such as `v0.2.0`. Versions that are not
/// out yet know at least all that is known here.
pub fn of_version(version: &str) -> u32 {
    let number = version.trim_start_matches('v').split(['-', '+']).next().unwrap_or_default();
    let mut parts = number.split('.').map(|part| part.parse().unwrap_or(0));
    let mut part = || parts.next().unwrap_or(0);
    let version = (part(), part(), part());
    let known = SINCE.iter().rev().find(|(since, _)| *since <= version);
    known.map_or(1, |(_, level)| *level)
}

/// The first version that knows a level; empty for one that is not known here.
pub fn first_version(level: u32) -> String {
    let known = SINCE.iter().find(|(_, known)| *known == level);
    known.map(|((major, minor, patch), _)| format!("v{major}.{minor}.{patch}")).unwrap_or_default()
}

/// The part of a command that members below a level would not understand, and that level.
pub fn needed(command: &Command) -> Option<(&'static str, u32)> {
    let apply = match command {
        Command::Apply(apply) => apply,
        Command::SetClockBack { .. } => {
            return Some(("a step back of cluster time", CLOCK_STEPS_BACK));
        }
        Command::ManageNode { .. } => return Some(("the care of a member", 2)),
        Command::RemoveVolume { .. } => return Some(("the removal of a volume", 2)),
        Command::ChangeSettings { .. } => return Some(("settings of the cluster", 3)),
        Command::ChangeResource { .. } => {
            return Some((
                "a secret, config, network, image or credential of the cluster",
                COMPOSE,
            ));
        }
        Command::ChangeKeyring { .. } => return Some(("the content store", COMPOSE)),
        Command::Witness { sight: Sight::RebalanceMoved | Sight::RebalanceSkipped, .. } => {
            return Some(("an audit event of the rebalancer", REBALANCING));
        }
        _ => return None,
    };
    if apply.spec.services.values().flat_map(|service| &service.ports).any(|port| port.is_shared())
    {
        return Some(("a service on port 80, 443 or 53", COMPOSE));
    }
    if apply.spec.routes.iter().any(|route| route.options.matches_characters) {
        return Some(("a route whose path matches by characters", COMPOSE));
    }
    let mut methods = apply.spec.acme_dns.values().map(|provider| &provider.method);
    if methods.any(|it| matches!(it, DnsMethod::Cloudflare { .. } | DnsMethod::Route53 { .. })) {
        return Some(("a DNS provider of type cloudflare or route53", COMPOSE));
    }
    if apply.spec.cluster_networks().next().is_some() {
        return Some(("a network of the cluster", COMPOSE));
    }
    if apply.spec.services.values().any(|service| service.partition_grace.is_some()) {
        return Some(("partition: stop", LEASES));
    }
    if apply.spec.volumes.values().any(|volume| volume.shared) {
        return Some(("shared of a volume", 2));
    }
    let usual = RouteTimeouts::default().min_rate;
    let has_rate = apply.spec.routes.iter().any(|r| r.options.timeouts.min_rate != usual);
    has_rate.then_some(("timeouts.min_rate of a route", 2))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_have_levels() {
        for (version, level) in
            [("v0.1.0", 1), ("0.1.9", 1), ("v0.2.0", 2), ("v0.2.0-rc1", 2), ("v1.0.0", 4), ("", 1)]
        {
            assert_eq!(of_version(version), level, "{version}");
        }
        assert_eq!(SINCE.last().map(|(_, level)| *level), Some(NEWEST));
        assert_eq!((first_version(2).as_str(), first_version(9).as_str()), ("v0.2.0", ""));
    }
}
