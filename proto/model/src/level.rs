//! Feature levels: the commands, fields and rules that all members of a cluster support.
//!
//! The level is stored in `ClusterMeta::feature_level`. Members can run different versions because
//! nothing above the level is written, and a changed state machine rule applies only from its level
//! on. Each log entry therefore has the same result on every member.
//!
//! A cluster in use has at least the level [`FLOOR`], so only the features above it have a constant
//! here. The rules of lower levels only replay stored logs, and are in `apply/replay` of
//! `jaco-state`. Levels 2 to 4 were never released: their files can be read, but they have no rules
//! of their own.

use crate::{ErrorCode, Fault};

/// The highest level that this version supports.
pub const NEWEST: u32 = 10;

/// The level of the last release. Only that release runs beside this version, and a cluster below
/// its level is raised to it before the daemon serves.
pub const FLOOR: u32 = 9;

/// Enables a [`crate::entity::Replay`] of the restored backup's own WAL.
pub const REPLAY_OF_OWN_WAL: u32 = 10;

/// Every node takes a request for the data of a time that is marked as cluster time.
pub const CLUSTER_TIMES: u32 = 10;

/// A run that passes options to any image of [`crate::database::Database`] counts as a second server.
pub const KNOWN_SERVERS: u32 = 10;

/// A deletion without volumes keeps the anonymous ones too, and the secrets and configs of data that
/// stays. A later deletion with volumes removes all that.
pub const DELETED_DEPLOYMENTS: u32 = 10;

/// The anonymous volumes of a known database tie its replica to their node, and never expire.
pub const ANONYMOUS_DATABASES: u32 = 10;

/// Enables [`crate::entity::Deployment::rejected_images`]. An apply keeps the image of a database, and
/// every node understands `--pull always`, which overrides both.
pub const KEPT_IMAGES: u32 = 10;

/// The stored layouts of a followed tag have [`crate::data::ImageLayout::c_library`].
pub const C_LIBRARIES: u32 = 10;

/// A node reports an unclean boot, and its standbys are cloned before their next refresh.
pub const UNCLEAN_BOOTS: u32 = 10;

/// An automatic rollback keeps the stricter access rules, and no rollback undoes the rotation of a
/// secret along with other changes.
pub const STRICT_ROLLBACKS: u32 = 10;

/// A rollback replaces a container that has timed out under another `start_limit` than the restored one.
pub const RESTORED_START_LIMITS: u32 = 10;

/// Enables [`crate::entity::Replica::crashes`].
pub const CRASHES: u32 = 10;

/// Enables [`crate::spec::PortOptions::is_private`].
pub const PRIVATE_PORTS: u32 = 10;

/// The default `Host` of an HTTP probe is that of a route to its service.
pub const PROBE_HOSTS: u32 = 10;

/// Enables [`crate::view::ProblemKind::CertificateMissing`].
pub const MISSING_CERTIFICATES: u32 = 10;

/// The event for the promotion of a retired standby has both bounds of its time.
pub const TIMES_OF_FORMER_STANDBYS: u32 = 10;

/// Enables [`crate::entity::Failures::remedied_at`]. A failed backup is repeated once its cause may
/// have gone, and each hour while its target fails.
pub const PROMPT_RETRIES: u32 = 10;

/// Enables [`crate::command::LeaderLoss`].
pub const LEADER_LOSS_EVENTS: u32 = 10;

/// The state stores descriptions as typed values, and its hash has the words of no stored fault.
pub const STORED_CODES: u32 = 10;

/// Nodes take local backups, and new code waits for them. Enables [`crate::local_backup`] and
/// [`crate::new_code`].
pub const LOCAL_BACKUPS: u32 = 10;

/// A deletion with volumes can be taken back, unless it purges. Enables [`crate::retired_deployment`].
pub const RETIRED_DEPLOYMENTS: u32 = 10;

/// The last ready replica of a service serves after its retirement, until its node has quiesced the proxies.
pub const QUIESCED_STOPS: u32 = 10;

/// The first version that supports each level.
const SINCE: [((u32, u32, u32), u32); 7] = [
    ((0, 1, 0), 1),
    ((0, 5, 0), 5),
    ((0, 6, 0), 6),
    ((0, 7, 0), 7),
    ((0, 8, 0), 8),
    ((0, 9, 0), 9),
    ((0, 10, 0), 10),
];

/// The wait of a cluster for its raise to [`FLOOR`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FloorWait {
    /// The level that is stored.
    pub level: u32,
    /// The error for a request during the wait. It names the members that hold up the raise.
    pub fault: Fault,
}

/// A feature that a command uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Feature {
    /// The first level that has the feature.
    pub level: u32,
    /// The subject of a sentence for the user, such as "a private port".
    pub name: &'static str,
}

impl Feature {
    /// Fails with `version_skew` unless a cluster at `level` has the feature.
    pub fn check(self, level: u32) -> Result<(), Fault> {
        let Feature { level: needed, name } = self;
        if level >= needed {
            return Ok(());
        }
        let message = format!(
            "{name} needs feature level {needed}, and the cluster has {level}: older members \
             would not understand it"
        );
        let version = first_version(needed);
        let hint = format!("when all members run {version}: jaco cluster feature raise");
        Err(Fault::new(ErrorCode::VersionSkew, message).with("hint", hint))
    }
}

/// Returns the highest level that a version such as `v0.5.0` supports. Future versions map to
/// [`NEWEST`].
pub fn of_version(version: &str) -> u32 {
    let numbers = version_numbers(version);
    let known = SINCE.iter().rev().find(|(since, _)| *since <= numbers);
    known.map_or(1, |(_, level)| *level)
}

/// Returns the major, minor and patch number of a version. A part that is no number counts as 0.
pub fn version_numbers(version: &str) -> (u32, u32, u32) {
    let number = version.trim_start_matches('v').split(['-', '+']).next().unwrap_or_default();
    let mut parts = number.split('.').map(|part| part.parse().unwrap_or(0));
    let mut part = || parts.next().unwrap_or(0);
    (part(), part(), part())
}

/// Returns the first version that supports `level`, or an empty string for an unknown level.
pub fn first_version(level: u32) -> String {
    let known = SINCE.iter().find(|(_, known)| *known >= level);
    known.map(|((major, minor, patch), _)| format!("v{major}.{minor}.{patch}")).unwrap_or_default()
}

/// Refuses a program that is older than the release of [`FLOOR`], and names the ways to upgrade.
/// `what` is the subject of the sentence, such as `node web-2`. `version` is empty if it is unknown.
pub fn too_old(what: &str, version: &str) -> Fault {
    let oldest = first_version(FLOOR);
    let found = if version.is_empty() { "an earlier release" } else { version };
    let message =
        format!("{what} runs {found}, and this version works only with {oldest} or newer");
    let hint = format!(
        "run `jaco install --no-start` of this version on every node that lacks it, then \
         `systemctl restart jaco` on those together; if no node has it yet, you can instead \
         upgrade the cluster to {oldest} first, one node at a time"
    );
    Fault::new(ErrorCode::VersionSkew, message).with("hint", hint)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_have_levels() {
        for (version, level) in [
            ("v0.1.0", 1),
            ("0.1.9", 1),
            ("v0.4.0", 1),
            ("v0.5.0", 5),
            ("v0.5.0-rc1", 5),
            ("v0.6.0", 6),
            ("v0.7.0", 7),
            ("v0.8.0", 8),
            ("v0.9.0", 9),
            ("v0.10.0", 10),
            ("v1.0.0", NEWEST),
            ("", 1),
        ] {
            assert_eq!(of_version(version), level, "{version}");
        }
        assert_eq!(SINCE.last().map(|(_, level)| *level), Some(NEWEST));
        assert_eq!((first_version(5).as_str(), first_version(NEWEST + 1).as_str()), ("v0.5.0", ""));
    }
}
