//! Feature levels: the commands, fields and rules that all members of a cluster support.
//!
//! The level is stored in `ClusterMeta::feature_level`. Members can run different versions because
//! nothing above the level is written, and a changed state machine rule applies only from its level
//! on. Each log entry therefore has the same result on every member.
//!
//! Each constant names a feature and gives its level. A cluster has level 1, or 5 to 10: levels 2
//! to 4 were never released, so their files can be read, but they have no rules of their own.
//!
//! Long because it is the one list of all features.

use crate::command::ApplyDeployment;
use crate::entity::{ClusterBackup, SecretKey};
use crate::spec::{BasicAuth, DnsMethod, RouteTimeouts};
use crate::{ErrorCode, Fault};

/// The highest level that this version supports.
pub const NEWEST: u32 = 10;

/// The level of the last release. Only that release runs beside this version, and a cluster below
/// its level is raised to it before the daemon serves.
pub const FLOOR: u32 = 9;

/// Nodes can be cordoned, drained and labelled, and volumes can be removed.
pub const MAINTENANCE: u32 = 5;

/// Enables settings of the whole cluster.
pub const SETTINGS: u32 = 5;

/// Enables [`crate::spec::VolumeSpec::shared`].
pub const SHARED_VOLUMES: u32 = 5;

/// Enables [`RouteTimeouts::min_rate`].
pub const MIN_RATE: u32 = 5;

/// Cluster time can be set back.
pub const CLOCK_STEPS_BACK: u32 = 5;

/// Records the time at which a node goes down or comes back.
pub const LIVENESS_TIMES: u32 = 5;

/// Replicas take the lowest free index, and volumes record their slot.
pub const INDEX_REUSE: u32 = 5;

/// Instances report whether they run under a lease.
pub const LEASES: u32 = 5;

/// Revisions record their failure, and an apply retries a failed revision.
pub const RETRIES: u32 = 5;

/// Nodes delay the start of a stop-first successor until its turn.
pub const STAGING: u32 = 5;

/// Instances report their listening ports.
pub const LISTENING_PORTS: u32 = 5;

/// Enables the audit events of the rebalancer.
pub const REBALANCING: u32 = 5;

/// Slots have virtual addresses, which every node translates.
pub const SLOT_ADDRESSES: u32 = 5;

/// Enables the content store and full docker compose compatibility.
pub const COMPOSE: u32 = 5;

/// The facts of a node's event cannot replace the `host` of the audit event.
pub const VERIFIED_AUDIT_HOST: u32 = 5;

/// Enables [`crate::entity::ImagePin::variants`].
pub const IMAGE_VARIANTS: u32 = 5;

/// Enables the setting [`crate::entity::Ipam::POOL_SETTING`].
pub const POOL_GROWTH: u32 = 5;

/// Every mesh helper restores [`crate::client_address::ClientOption::Masked`].
pub const MASKED_CLIENT_OPTION: u32 = 5;

/// Nodes list the containers that write to volumes and host paths.
pub const WRITER_LISTS: u32 = 6;

/// Nodes record the project files that containers have written to.
pub const WRITTEN_FILES: u32 = 6;

/// Enables [`crate::entity::Node::directories`].
pub const WRITTEN_DIRECTORIES: u32 = 6;

/// Nodes expand templates in mounts, and templates other than a bare placeholder.
pub const MOUNT_TEMPLATES: u32 = 6;

/// Nodes record the time at which their engine stopped or resumed responding.
pub const ENGINE_TIMES: u32 = 6;

/// A finished one-shot outlives its node.
pub const LASTING_COMPLETION: u32 = 6;

/// A slot can be removed with the retired instances that it has on down nodes.
pub const LEFTOVERS: u32 = 6;

/// Volumes and host paths of a removed node are remembered until they are adopted or given up.
/// Enables [`crate::entity::Volume::adopted`].
pub const LOST_DATA: u32 = 6;

/// Enables [`crate::spec::Constraint::data`].
pub const DATA_CONSTRAINTS: u32 = 6;

/// Secrets and configs remember their earlier versions, and a rotation can revoke them.
pub const OBJECT_VERSIONS: u32 = 6;

/// Enables [`crate::command::Receipt`].
pub const RECEIPTS: u32 = 6;

/// Revisions record the local user who created them.
pub const REVISION_USERS: u32 = 6;

/// Only the code of a stored error enters the state hash, so its text can change between versions.
pub const HASHED_ERROR_CODES: u32 = 6;

/// Snapshots omit empty sections, so a new type of entity needs no new format.
pub const SPARSE_SNAPSHOTS: u32 = 6;

/// Enables [`crate::entity::Node::key`].
pub const MEMBER_KEYS: u32 = 6;

/// Enables [`crate::entity::Token`], and commands that carry a token.
pub const TOKENS: u32 = 6;

/// Backups and their schedules are recorded. A member needs a version of this level to follow a
/// rescue, whatever the level of the cluster.
pub const RECOVERY: u32 = 6;

/// Sessions with containers are recorded.
pub const SESSIONS: u32 = 6;

/// Enables [`crate::entity::Deployment::stopped`].
pub const STOPPING: u32 = 6;

/// Enables [`crate::entity::ClusterEvent`].
pub const EVENTS: u32 = 6;

/// Enables jobs, schedules and [`crate::entity::Run`].
pub const JOBS: u32 = 6;

/// Enables [`crate::spec::BackupSpec`], backup targets and copies of volumes.
pub const VOLUME_BACKUPS: u32 = 6;

/// Enables [`crate::entity::Incident`].
pub const INCIDENTS: u32 = 6;

/// Enables the setting [`crate::entity::ClusterMeta::DASHBOARD_DOMAIN`].
pub const DASHBOARD: u32 = 6;

/// Every node keeps the proxy variables that an earlier apply has given to a service.
pub const PROXIES: u32 = 6;

/// Enables [`crate::spec::RouteOptions::matches_exactly`].
pub const EXACT_PATHS: u32 = 6;

/// Nodes verify the hashes of [`crate::spec::BasicAuth::is_legacy_hash`].
pub const LEGACY_HASHES: u32 = 6;

/// Enables [`crate::spec::BasicAuth::forward_preflights`].
pub const PREFLIGHTS: u32 = 6;

/// Enables [`crate::spec::Constraint::ignores_case`].
pub const CASELESS_CONSTRAINTS: u32 = 6;

/// Enables [`crate::entity::RevisionRecord::file_times`].
pub const FILE_TIMES: u32 = 6;

/// A volume with a `device` can get other options.
pub const DEVICE_CHANGES: u32 = 6;

/// Services can publish the default ports of JACO once no node listens on them.
pub const MOVED_PORTS: u32 = 6;

/// Enables [`crate::spec::ForwardAuth`].
pub const FORWARD_AUTH: u32 = 6;

/// A manifest can name a node by its fully qualified host name.
pub const QUALIFIED_HOSTNAMES: u32 = 7;

/// A retired copy can be promoted, and the copies that one restore fills share their number.
pub const PROMOTIONS: u32 = 7;

/// A restore can skip jobs, and overwrite the data in place.
pub const RESTORE_OPTIONS: u32 = 7;

/// Enables [`crate::entity::VolumeCopy::unsaved`] and [`crate::entity::VolumeCopy::is_expired`].
pub const UNSAVED_DATA: u32 = 7;

/// A switch moves the records of all local volumes that its slots mount, or is refused.
pub const MOVING_VOLUMES: u32 = 7;

/// Backups of volumes have `trusted.*` attributes, which the agent of 0.6.0 could not restore.
pub const TRUSTED_ATTRIBUTES: u32 = 7;

/// A confined token may regain the reach that it has just dropped, and earlier auth services.
pub const REGAINED_REACH: u32 = 7;

/// The state machine requires the privileged right to change when a privileged service runs.
pub const PRIVILEGED_TIMING: u32 = 7;

/// A scheduled run that still waits takes each new revision of its deployment.
pub const UPDATED_WAITING_RUNS: u32 = 7;

/// Enables [`crate::entity::Node::OPEN_FILES_EXHAUSTED`].
pub const OPEN_FILES: u32 = 7;

/// Nodes report the backups that they have forgotten, and the damage that a reader has found.
pub const BACKUP_FINDINGS: u32 = 7;

/// A backup target can get another URL.
pub const TARGET_MOVES: u32 = 7;

/// Enables [`crate::entity::DataOperation::target_wait`].
pub const TARGET_WAITS: u32 = 7;

/// The URL of an S3 target can have the parameter `style`.
pub const ADDRESS_STYLES: u32 = 7;

/// Enables [`crate::entity::Node::defects`].
pub const DEFECTS: u32 = 7;

/// New local volumes get an option that keeps `docker volume prune` away from them.
pub const PRUNE_GUARD: u32 = 7;

/// A scheduled run that cannot have started can get another node or replica.
pub const MOVING_RUNS: u32 = 7;

/// A run, backup or restore that is ended records the command that has ended it.
pub const CAUSES_OF_ENDS: u32 = 7;

/// A stop also cancels the runs that have outlived their schedule or service, or an earlier stop.
pub const STOPPED_RUNS: u32 = 7;

/// A rescue cancels the runs that may have started in the part of the log that it loses.
pub const RESCUED_RUNS: u32 = 7;

/// A restore outlasts the drain of its node, and refuses one that would keep its services stopped.
pub const DRAINED_RESTORES: u32 = 7;

/// A run with data on a node refuses no drain or removal, which waits for it instead.
pub const AWAITED_RUNS: u32 = 7;

/// Enables [`crate::entity::InstanceStatus::memory_killed_at`].
pub const MEMORY_KILLS: u32 = 7;

/// Enables the report of an [unclean stop](crate::exit::unclean_stop).
pub const UNCLEAN_STOPS: u32 = 7;

/// Rewords stored errors and the summaries of revisions, and names replica 0 in stored hints.
pub const PLAIN_WORDS: u32 = 7;

/// Enables [`crate::entity::Rekey`].
pub const REKEY: u32 = 7;

/// Enables [`crate::entity::MoveWork`], and a node of its own for each path of a project.
pub const MOVES: u32 = 7;

/// Enables [`crate::spec::StandbySpec`], [`crate::entity::Standby`] and diverged copies.
pub const STANDBYS: u32 = 7;

/// Enables [`crate::entity::SecretSetting`]. The settings of ACME apply without a restart.
pub const SECRET_SETTINGS: u32 = 7;

/// Enables [`crate::entity::ClusterBackup`].
pub const CLUSTER_BACKUPS: u32 = 7;

/// Enables [`crate::spec::FollowImage`], [`crate::entity::Follow`] and [`crate::entity::RevisionRecord::commit`].
pub const FOLLOWS: u32 = 7;

/// Enables [`crate::spec::EntrySettings`] and [`crate::entity::Entry`].
pub const ENTRY: u32 = 7;

/// Enables [`crate::entity::Approval`]. A followed image that would cost data, or that was rolled
/// back, waits for one.
pub const APPROVALS: u32 = 8;

/// Enables [`crate::entity::Divergence`], and the time of the WAL in the reports of a standby.
pub const WAL_TIMES: u32 = 8;

/// Enables the reports by which a standby's node shows its age after a boot or a loss.
pub const STANDBY_AGES: u32 = 8;

/// Standbys leave a node that is drained with its data, and groups with `auto` one that is flapping.
pub const PREVENTIVE_SWITCHOVERS: u32 = 8;

/// A new version of a node and a new feature level are events.
pub const UPGRADE_EVENTS: u32 = 8;

/// Enables [`crate::entity::InstanceStatus::route_ports`].
pub const ROUTE_PORTS: u32 = 8;

/// Enables [`crate::entity::Node::paths`].
pub const BROKEN_PATHS: u32 = 8;

/// Enables [`crate::entity::EntryReach`], and the events for the moves of the entry.
pub const ENTRY_REACH: u32 = 8;

/// Enables [`crate::entity::Incident::causes`].
pub const INCIDENT_CAUSES: u32 = 8;

/// Enables [`crate::entity::Promise`] and [`crate::entity::Forecast`], and their incidents.
pub const SURVIVAL: u32 = 8;

/// Enables [`crate::entity::FailingRoute`], and the incidents that follow from it.
pub const FAILING_ROUTES: u32 = 8;

/// Errors about paths and rights have words that fit a follow.
pub const FOLLOW_WORDS: u32 = 8;

/// Enables [`crate::entity::Follow::unfollowed`].
pub const UNFOLLOWED_PATHS: u32 = 8;

/// Enables [`crate::entity::Follow::backups`].
pub const COMMIT_BACKUPS: u32 = 8;

/// Enables [`crate::entity::RetiredService`] and [`crate::entity::FormerHome`].
pub const RETIRED_SERVICES: u32 = 8;

/// Enables [`crate::entity::Deployment::rolled_back_images`].
pub const ROLLED_BACK_IMAGES: u32 = 8;

/// The state hash has the details of stored errors by which the state decides, and a detail marks
/// the run that a stop has canceled. Enables [`crate::entity::ClusterEvent::run`].
pub const TYPED_FAULTS: u32 = 8;

/// Enables [`crate::spec::ProjectData`] and [`crate::spec::StandbySpec::exclude`]. A standby keeps
/// its copies when the parts of a project's group change.
pub const PROJECT_DATA: u32 = 8;

/// A retired standby is removed early if it is a duplicate, and its refreshes do not stop its expiry.
pub const FORMER_STANDBYS: u32 = 8;

/// Enables [`crate::spec::Failover::Sync`], [`crate::entity::StandbySync`] and
/// [`crate::spec::Capture::Postgres`].
pub const SYNC: u32 = 8;

/// Every node obeys the settings `logs.*`.
pub const LOG_SETTINGS: u32 = 8;

/// The state records each deletion with volumes, by which nodes remove kept logs.
pub const LOG_ERASURES: u32 = 8;

/// Enables [`crate::entity::InstanceStatus::has_anonymous_volumes`]. A service keeps its anonymous
/// volumes until its nodes report that they are gone, whatever its image is called.
pub const REPORTED_VOLUMES: u32 = 9;

/// Enables [`crate::spec::BindContent`] and [`crate::spec::ProjectData::kept_out`].
pub const OBSERVED_BINDS: u32 = 9;

/// Enables [`crate::entity::Approval::items`]. The approval of a privileged service's image needs
/// the privileged right.
pub const ITEMISED_APPROVALS: u32 = 9;

/// Enables [`crate::entity::InstanceStatus::mounts`], the report `Examined`, and the alert
/// `data_unprotected`. No standby is promoted unasked that lacks one of those mounts.
pub const INVENTORY: u32 = 9;

/// A group that has left sync needs no lease, because no promotion can follow. The promotion after a
/// clean shutdown waits for nothing, and its old primary is reused if it has the same files.
pub const QUIET_SYNC: u32 = 9;

/// A retired copy belongs to the group that has used it last, also after a rename of its deployment.
pub const RENAMED_COPIES: u32 = 9;

/// Enables [`crate::spec::ServiceSpec::is_start_limit_fixed`].
pub const FIXED_START_LIMITS: u32 = 9;

/// A run that passes options to any well-known image of PostgreSQL counts as a second server.
pub const POSTGRES_IMAGES: u32 = 9;

/// A move waits while its new node repairs its firewall.
pub const PATIENT_MOVES: u32 = 9;

/// Enables [`crate::spec::BackupSpec::every`], its report, and [`crate::entity::Replay`].
pub const FREQUENT_BACKUPS: u32 = 9;

/// Enables [`SecretKey::Heartbeat`], the record of its failure, and the alert `heartbeat_failing`.
pub const HEARTBEAT: u32 = 9;

/// Enables [`crate::entity::Deployment::first_applied_at`].
pub const FIRST_APPLY: u32 = 9;

/// Enables a [`crate::entity::Replay`] of the restored backup's own WAL.
pub const REPLAY_OF_OWN_WAL: u32 = 10;

/// Every node takes a request for the data of a time that is marked as cluster time.
pub const CLUSTER_TIMES: u32 = 10;

/// Each node can open a backup for `cp --at` and `run --at`.
pub const BACKUP_SESSIONS: u32 = 9;

/// Alerts are events, and the leader keeps incidents also without a channel.
pub const ALERT_EVENTS: u32 = 9;

/// Enables [`crate::view::ProblemKind::OomKilled`].
pub const MEMORY_ALERTS: u32 = 9;

/// The summary of a revision names the beginning and the end of a maintenance.
pub const MAINTENANCE_EVENTS: u32 = 9;

/// Enables [`crate::command::DaemonRestart`].
pub const RESTART_EVENTS: u32 = 9;

/// Upgrades of PostgreSQL's data, and rollbacks with data.
pub const DATA_UPGRADES: u32 = 9;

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

/// A feature that a command uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Feature {
    /// The first level that has the feature.
    pub level: u32,
    /// The subject of a sentence for the user, such as "removing a volume".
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
        "upgrade the cluster to {oldest} first, or all its nodes at once: run `jaco install \
         --no-start` of this version on every node, then `systemctl restart jaco` on all together"
    );
    Fault::new(ErrorCode::VersionSkew, message).with("hint", hint)
}

/// Returns the feature that a secret setting, or a key of the backup schedule or of logs, needs.
pub fn needed_by_setting(key: &str) -> Option<Feature> {
    if ClusterBackup::KEYS.contains(&key) {
        return Some(Feature { level: CLUSTER_BACKUPS, name: "a backup schedule for the cluster" });
    }
    if key.starts_with("logs.") {
        return Some(Feature { level: LOG_SETTINGS, name: "a setting for logs" });
    }
    let name = match SecretKey::parse(key)? {
        SecretKey::Heartbeat => return Some(Feature { level: HEARTBEAT, name: "a heartbeat" }),
        SecretKey::Channel(_) => "an alert channel for the cluster",
        SecretKey::Provider(_) => "a DNS provider for the cluster",
        SecretKey::Binding => "acme_eab for the cluster",
        SecretKey::Root => "acme_ca_root for the cluster",
    };
    Some(Feature { level: SECRET_SETTINGS, name })
}

/// Returns the feature of a deployment that requires the highest level, or `None` if every level
/// supports the deployment.
pub(crate) fn needed_by(apply: &ApplyDeployment) -> Option<Feature> {
    let spec = &apply.spec;
    let services = || spec.services.values();
    let options = || spec.routes.iter().map(|route| &route.options);
    let has_variants = apply.images.values().any(|pin| !pin.variants.is_empty());
    let names_data = services()
        .flat_map(|service| &service.placement.constraints)
        .any(|constraint| !constraint.data.is_empty());
    let shares_port = services().flat_map(|service| &service.ports).any(|port| port.is_shared());
    let matches_characters = options().any(|options| options.matches_characters);
    let has_preflights =
        options().flat_map(|options| &options.basic_auth).any(|auth| auth.forward_preflights);
    let has_legacy_hash =
        options().flat_map(|options| &options.basic_auth).any(BasicAuth::has_legacy_hash);
    let has_rate =
        options().any(|options| options.timeouts.min_rate != RouteTimeouts::default().min_rate);
    let has_observed_bind = services()
        .flat_map(|service| &service.container.mounts)
        .any(|mount| mount.observed().is_some());
    let has_kept_out = spec.project_data.as_ref().is_some_and(|data| !data.kept_out.is_empty());
    let has_fixed_start_limit = services().any(|service| service.is_start_limit_fixed);
    // Ordered by descending level, so the first match is the strictest.
    let features = [
        (services().any(has_private_port), PRIVATE_PORTS, "a private port"),
        (apply.upgrade.is_some(), DATA_UPGRADES, "an upgrade of data"),
        (has_observed_bind, OBSERVED_BINDS, "a finding about a host path"),
        (has_kept_out, OBSERVED_BINDS, "a list of the services with `data: separate`"),
        (has_fixed_start_limit, FIXED_START_LIMITS, "a fixed start_limit"),
        (spec.backups().any(|backup| backup.every.is_some()), FREQUENT_BACKUPS, "backup.every"),
        (uses_sync(spec), SYNC, "standby: sync"),
        (services().any(has_postgres_capture), SYNC, "capture: postgres"),
        (uses_project_data(spec), PROJECT_DATA, "a standby or backup for the whole project"),
        (services().any(has_standby_exclude), PROJECT_DATA, "standby.exclude"),
        (services().any(|service| service.standby.is_some()), STANDBYS, "a standby"),
        (!spec.followed_images().is_empty(), FOLLOWS, "following an image"),
        (apply.followed.is_some(), FOLLOWS, "a follow"),
        (
            services().any(|service| service.container.expands_mounts),
            MOUNT_TEMPLATES,
            "a template in a mount",
        ),
        (services().any(|service| service.backup.is_some()), VOLUME_BACKUPS, "a backup of volumes"),
        (!apply.restores.is_empty(), VOLUME_BACKUPS, "a restore of volumes"),
        (services().any(|service| !service.schedules.is_empty()), JOBS, "a schedule"),
        (services().any(|service| service.job.is_some()), JOBS, "a job"),
        (
            options().any(|options| options.forward_auth.is_some()),
            FORWARD_AUTH,
            "forward_auth of a route",
        ),
        (!spec.disabled.is_empty(), JOBS, "storing the services of disabled profiles"),
        (
            options().any(|options| options.matches_exactly),
            EXACT_PATHS,
            "a route with an exact path",
        ),
        (has_preflights, PREFLIGHTS, "basic_auth.forward_preflights of a route"),
        (has_legacy_hash, LEGACY_HASHES, "an apr1 or SHA-1 password hash"),
        (names_data, DATA_CONSTRAINTS, "a constraint for data"),
        (has_variants, IMAGE_VARIANTS, "an image for several architectures"),
        (shares_port, COMPOSE, "a service on port 80, 443 or 53"),
        (matches_characters, COMPOSE, "a route whose path matches by characters"),
        (uses_cloud_dns(spec), COMPOSE, "a DNS provider of type cloudflare or route53"),
        (spec.cluster_networks().next().is_some(), COMPOSE, "a network of the cluster"),
        (services().any(|service| service.partition_grace.is_some()), LEASES, "partition: stop"),
        (spec.volumes.values().any(|volume| volume.shared), SHARED_VOLUMES, "a shared volume"),
        (has_rate, MIN_RATE, "timeouts.min_rate of a route"),
    ];
    features
        .into_iter()
        .find_map(|(is_used, level, name)| is_used.then_some(Feature { level, name }))
}

fn has_private_port(service: &crate::spec::ServiceSpec) -> bool {
    service.ports.iter().any(|port| port.options.is_private)
}

fn uses_sync(spec: &crate::spec::DeploymentSpec) -> bool {
    let of_project = spec.project_data.iter().flat_map(|data| &data.standby);
    let of_services = spec.services.values().flat_map(|service| &service.standby);
    of_project.chain(of_services).any(crate::spec::StandbySpec::is_sync)
}

fn uses_cloud_dns(spec: &crate::spec::DeploymentSpec) -> bool {
    spec.acme_dns.values().any(|provider| {
        matches!(provider.method, DnsMethod::Cloudflare { .. } | DnsMethod::Route53 { .. })
    })
}

fn has_postgres_capture(service: &crate::spec::ServiceSpec) -> bool {
    service.capture == Some(crate::spec::Capture::Postgres)
}

fn uses_project_data(spec: &crate::spec::DeploymentSpec) -> bool {
    spec.project_data.is_some() || spec.volumes.values().any(|volume| volume.shared_by_project)
}

fn has_standby_exclude(service: &crate::spec::ServiceSpec) -> bool {
    service.standby.as_ref().is_some_and(|standby| !standby.exclude.is_empty())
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
