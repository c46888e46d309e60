//! Feature levels: the commands, fields and rules that all members of a cluster support.
//!
//! The level is stored in `ClusterMeta::feature_level`. Members can run different versions because
//! nothing above the level is written, and a changed state machine rule applies only from its level
//! on. Each log entry therefore has the same result on every member.
//!
//! | level | since | features |
//! |---|---|---|
//! | 1 | 0.1.0 | the first release |
//! | 2 | 0.2.0 | `timeouts.min_rate` of routes; setting cluster time back; down times of nodes; reuse of replica indexes; node and volume management |
//! | 3 | 0.3.0 | settings of the whole cluster; leases of singletons; `partition: stop`; audit events of the rebalancer; open ports of instances; staged successors; failures of revisions and retries; slot addresses|
//! | 4 | 0.4.0 | the content store, with files, configs and secrets of services; networks of the cluster; service templates; options of tmpfs; services on ports 80 and 443; routes from labels; DNS-01 by Cloudflare and Route 53; stored images and credentials; endpoints and other addresses of nodes |
//! | 5 | 0.5.0 | images built for several architectures; client addresses through userspace tunnels; growing the pool; all stored times follow a clock that is set back; facts cannot replace an audit event's host |
//! | 6 | 0.6.0 | records of written files and directories, and of data on removed nodes; templates in mounts; times of engine outages; one-shots that outlive their node; leftovers on down nodes; versions of secrets; receipts of requests; users of revisions |

use crate::command::{Command, NodeEvent, ResourceChange};
use crate::entity::Ipam;
use crate::spec::{DnsMethod, RouteTimeouts};

/// The highest level that this version supports.
pub const NEWEST: u32 = 6;

/// Enables [`Command::SetClockBack`].
pub const CLOCK_STEPS_BACK: u32 = 2;

/// Records the time at which a node goes down or comes back.
pub const LIVENESS_TIMES: u32 = 2;

/// Replicas take the lowest free index, and volumes record their slot.
pub const INDEX_REUSE: u32 = 2;

/// Instances report whether they run under a lease.
pub const LEASES: u32 = 3;

/// Revisions record their failure, and an apply retries a failed revision.
pub const RETRIES: u32 = 3;

/// Nodes delay the start of a stop-first successor until its turn.
pub const STAGING: u32 = 3;

/// Instances report their listening ports.
pub const LISTENING_PORTS: u32 = 3;

/// Enables the audit events of the rebalancer.
pub const REBALANCING: u32 = 3;

/// Slots have virtual addresses, which every node translates.
pub const SLOT_ADDRESSES: u32 = 3;

/// Enables the content store and full docker compose compatibility.
pub const COMPOSE: u32 = 4;

/// [`Command::SetClockBack`] also moves the times of node liveness, objects, images and credentials.
pub const CLOCK_MOVES_ALL_TIMES: u32 = 5;

/// The facts of [`Command::Witness`] cannot replace the `host` of the audit event.
pub const VERIFIED_AUDIT_HOST: u32 = 5;

/// Enables [`crate::entity::ImagePin::variants`].
pub const IMAGE_VARIANTS: u32 = 5;

/// Enables the setting [`Ipam::POOL_SETTING`].
pub const POOL_GROWTH: u32 = 5;

/// Every mesh helper restores [`crate::client_address::ClientOption::Masked`].
pub const MASKED_CLIENT_OPTION: u32 = 5;

/// Nodes list the containers that write to volumes and host paths.
pub const WRITER_LISTS: u32 = 6;

/// Nodes record the project files that containers have written to.
pub const WRITTEN_FILES: u32 = 6;

/// Enables [`crate::entity::Node::folders`].
pub const WRITTEN_FOLDERS: u32 = 6;

/// Nodes expand templates in mounts, and templates other than a bare placeholder.
pub const MOUNT_TEMPLATES: u32 = 6;

/// Nodes record the time at which their engine stopped or resumed responding.
pub const ENGINE_TIMES: u32 = 6;

/// A finished one-shot outlives its node.
pub const LASTING_COMPLETION: u32 = 6;

/// A slot can be removed with the retired instances that it has on down nodes.
pub const LEFTOVERS: u32 = 6;

/// Volumes and host paths of a removed node are remembered until they are adopted or given up.
/// Enables [`Command::AdoptVolume`] and [`crate::entity::Volume::adopted`].
pub const LOST_DATA: u32 = 6;

/// Enables [`crate::spec::Constraint::data`].
pub const DATA_CONSTRAINTS: u32 = 6;

/// Secrets and configs remember their earlier versions, and a rotation can revoke them.
pub const OBJECT_VERSIONS: u32 = 6;

/// Enables [`crate::command::Receipt`].
pub const RECEIPTS: u32 = 6;

/// Revisions record the local user who created them.
pub const REVISION_USERS: u32 = 6;

/// The first version that supports each level.
const SINCE: [((u32, u32, u32), u32); 6] = [
    ((0, 1, 0), 1),
    ((0, 2, 0), 2),
    ((0, 3, 0), 3),
    ((0, 4, 0), 4),
    ((0, 5, 0), 5),
    ((0, 6, 0), 6),
];

/// Returns the highest level that a version such as `v0.2.0` supports. Future versions map to
/// [`NEWEST`].
pub fn of_version(version: &str) -> u32 {
    let number = version.trim_start_matches('v').split(['-', '+']).next().unwrap_or_default();
    let mut parts = number.split('.').map(|part| part.parse().unwrap_or(0));
    let mut part = || parts.next().unwrap_or(0);
    let version = (part(), part(), part());
    let known = SINCE.iter().rev().find(|(since, _)| *since <= version);
    known.map_or(1, |(_, level)| *level)
}

/// Returns the first version that supports `level`, or an empty string for an unknown level.
pub fn first_version(level: u32) -> String {
    let known = SINCE.iter().find(|(_, known)| *known == level);
    known.map(|((major, minor, patch), _)| format!("v{major}.{minor}.{patch}")).unwrap_or_default()
}

/// Returns the feature of `command` that requires the highest level, and that level. Returns `None`
/// if every level supports the command.
pub fn needed(command: &Command) -> Option<(&'static str, u32)> {
    let apply = match command {
        Command::Apply(apply) => apply,
        Command::SetClockBack { .. } => {
            return Some(("setting cluster time back", CLOCK_STEPS_BACK));
        }
        Command::ManageNode { .. } => return Some(("cordoning, draining or labelling a node", 2)),
        Command::RemoveVolume { .. } => return Some(("removing a volume", 2)),
        Command::AdoptVolume { .. } => return Some(("adopting a volume", LOST_DATA)),
        Command::ChangeResource { change: ResourceChange::RotateObject { revoke: true, .. } } => {
            return Some(("revoking earlier versions", OBJECT_VERSIONS));
        }
        Command::ChangeSettings { set, .. } if set.contains_key(Ipam::POOL_SETTING) => {
            return Some(("growing the address pool", POOL_GROWTH));
        }
        Command::ChangeSettings { .. } => return Some(("changing cluster settings", 3)),
        Command::ChangeResource { .. } => {
            return Some((
                "a secret, config, network, image or credential of the cluster",
                COMPOSE,
            ));
        }
        Command::ChangeKeyring { .. } => return Some(("the content store", COMPOSE)),
        Command::Witness {
            sight: NodeEvent::RebalanceMoved | NodeEvent::RebalanceSkipped, ..
        } => {
            return Some(("an audit event of the rebalancer", REBALANCING));
        }
        _ => return None,
    };
    // The checks are ordered by descending level, so the first match is the strictest.
    if apply.spec.services.values().any(|service| service.container.expands_mounts) {
        return Some(("a template in a mount", MOUNT_TEMPLATES));
    }
    if apply.images.values().any(|pin| !pin.variants.is_empty()) {
        return Some(("an image for several architectures", IMAGE_VARIANTS));
    }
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
        return Some(("a shared volume", 2));
    }
    let default_rate = RouteTimeouts::default().min_rate;
    let has_rate = apply.spec.routes.iter().any(|r| r.options.timeouts.min_rate != default_rate);
    has_rate.then_some(("timeouts.min_rate of a route", 2))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_have_levels() {
        for (version, level) in [
            ("v0.1.0", 1),
            ("0.1.9", 1),
            ("v0.2.0", 2),
            ("v0.2.0-rc1", 2),
            ("v1.0.0", NEWEST),
            ("", 1),
        ] {
            assert_eq!(of_version(version), level, "{version}");
        }
        assert_eq!(SINCE.last().map(|(_, level)| *level), Some(NEWEST));
        assert_eq!((first_version(2).as_str(), first_version(9).as_str()), ("v0.2.0", ""));
    }
}
