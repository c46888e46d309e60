//! The rules and fields that have begun with a feature level up to the floor. Each constant is that
//! level.

/// Replicas take the lowest free index, volumes record their slot, and a drain respects host paths.
pub(crate) const INDEX_REUSE: u32 = 5;

/// Singletons run under a lease.
pub(crate) const LEASES: u32 = 5;

/// The time at which a node goes down or comes back is recorded, and so is the loss of an instance.
pub(crate) const LIVENESS_TIMES: u32 = 5;

/// The hint for an exhausted pool says how to grow it.
pub(crate) const POOL_GROWTH: u32 = 5;

/// A revision records its failure, and an apply or a restart resumes a paused rollout.
pub(crate) const RETRIES: u32 = 5;

/// Slots have virtual addresses.
pub(crate) const SLOT_ADDRESSES: u32 = 5;

/// A volume with a `device` can get other options.
pub(crate) const DEVICE_CHANGES: u32 = 6;

/// A node records the time at which its engine has stopped or resumed responding.
pub(crate) const ENGINE_TIMES: u32 = 6;

/// The state has events.
pub(crate) const EVENTS: u32 = 6;

/// A revision records the times of its files.
pub(crate) const FILE_TIMES: u32 = 6;

/// Only the code of a stored error enters the state hash, and not its message and details.
pub(crate) const HASHED_ERROR_CODES: u32 = 6;

/// An apply of the files that an automatic rollback has restored acknowledges that rollback.
pub(crate) const INCIDENTS: u32 = 6;

/// A service can be a job. Before, an awaited service is handled like any other.
pub(crate) const JOBS: u32 = 6;

/// A finished one-shot outlives its node.
pub(crate) const LASTING_COMPLETION: u32 = 6;

/// A slot can be removed with the retired instances that it has on down nodes.
pub(crate) const LEFTOVERS: u32 = 6;

/// Missing volumes, adopted ones and those of a removed node are remembered as such.
pub(crate) const LOST_DATA: u32 = 6;

/// Members are admitted by their keys.
pub(crate) const MEMBER_KEYS: u32 = 6;

/// A secret or config records the numbers of its earlier versions.
pub(crate) const OBJECT_VERSIONS: u32 = 6;

/// A stored result has the receipt of its request, and a secret or config that was stored.
pub(crate) const RECEIPTS: u32 = 6;

/// A revision records the local user who has created it.
pub(crate) const REVISION_USERS: u32 = 6;

/// Snapshots omit empty sections.
pub(crate) const SPARSE_SNAPSHOTS: u32 = 6;

/// The host directories that replicas write to are recorded with their node.
pub(crate) const WRITTEN_DIRECTORIES: u32 = 6;

/// A run with data on a node refuses no drain or removal, which waits for it instead.
pub(crate) const AWAITED_RUNS: u32 = 7;

/// A command is stopped with its replica, and has then failed even with exit code 0.
pub(crate) const CAUSES_OF_ENDS: u32 = 7;

/// A restore outlasts the drain of its node, and refuses one that would keep its services stopped.
pub(crate) const DRAINED_RESTORES: u32 = 7;

/// An instance records the last kill of one of its processes for lack of memory.
pub(crate) const MEMORY_KILLS: u32 = 7;

/// Data can move, and the constraints of its services follow a switch.
pub(crate) const MOVES: u32 = 7;

/// A scheduled run that cannot have started can get another node or replica.
pub(crate) const MOVING_RUNS: u32 = 7;

/// A switch moves the records of all local volumes that its slots mount, or is refused.
pub(crate) const MOVING_VOLUMES: u32 = 7;

/// The summary of a revision says "change settings of" instead of "adjust".
pub(crate) const PLAIN_WORDS: u32 = 7;

/// Changing when a privileged service runs needs the privileged right.
pub(crate) const PRIVILEGED_TIMING: u32 = 7;

/// The copies that one restore fills share their number, and a left anonymous volume is retired.
pub(crate) const PROMOTIONS: u32 = 7;

/// A confined token may regain the reach that it has just dropped, and earlier auth services.
pub(crate) const REGAINED_REACH: u32 = 7;

/// A rescue cancels the runs that may have started in the part of the log that it loses.
pub(crate) const RESCUED_RUNS: u32 = 7;

/// A switch repeats the jobs that have failed since the time of its data.
pub(crate) const RESTORE_OPTIONS: u32 = 7;

/// New settings for ACME repeat the orders that have failed.
pub(crate) const SECRET_SETTINGS: u32 = 7;

/// A stop also cancels the runs that have outlived their schedule or service, or an earlier stop.
pub(crate) const STOPPED_RUNS: u32 = 7;

/// A backup target can get another URL.
pub(crate) const TARGET_MOVES: u32 = 7;

/// The report of an unclean stop is an event, and no fault of the instance.
pub(crate) const UNCLEAN_STOPS: u32 = 7;

/// A copy records its unsaved files and its expiry, and does not expire with such files. Before,
/// only the leader holds back its expiry.
pub(crate) const UNSAVED_DATA: u32 = 7;

/// A scheduled run that still waits takes each new revision of its deployment.
pub(crate) const UPDATED_WAITING_RUNS: u32 = 7;

/// A followed image that would cost data, or that was rolled back, waits for an approval.
pub(crate) const APPROVALS: u32 = 8;

/// A move of the entry is an event.
pub(crate) const ENTRY_EVENTS: u32 = 8;

/// A retired standby is removed early if it is a duplicate, and its refreshes do not stop its expiry.
pub(crate) const FORMER_STANDBYS: u32 = 8;

/// An incident records its causes.
pub(crate) const INCIDENT_CAUSES: u32 = 8;

/// A deletion with volumes is recorded, so that the nodes erase the kept logs.
pub(crate) const LOG_ERASURES: u32 = 8;

/// A node records a drain with data, and a standby the hold of a flapping primary.
pub(crate) const PREVENTIVE_SWITCHOVERS: u32 = 8;

/// A deployment records its removed services and the former nodes of its slots. Its current revision
/// also lists the anonymous volumes of the containers that it keeps.
pub(crate) const RETIRED_SERVICES: u32 = 8;

/// A deployment records the images that a user has rolled back.
pub(crate) const ROLLED_BACK_IMAGES: u32 = 8;

/// An instance records the state of the ports that its routes lead to.
pub(crate) const ROUTE_PORTS: u32 = 8;

/// The standby that a move leaves behind has an unknown age until its next refresh.
pub(crate) const STANDBY_AGES: u32 = 8;

/// The state hash has the details of stored errors by which the state decides, and the event of a run
/// names that run in a field.
pub(crate) const TYPED_FAULTS: u32 = 8;

/// A new version of a node is an event, and so is a raise of the level.
pub(crate) const UPGRADE_EVENTS: u32 = 8;

/// A diverged copy records the times of the data that has replaced it.
pub(crate) const WAL_TIMES: u32 = 8;

/// The beginning and the end of an alert are events.
pub(crate) const ALERT_EVENTS: u32 = 9;

/// A deployment keeps the time of its first revision.
pub(crate) const FIRST_APPLY: u32 = 9;

/// An instance records the mounts of its container.
pub(crate) const INVENTORY: u32 = 9;

/// The approval of a privileged service's image needs the privileged right.
pub(crate) const ITEMISED_APPROVALS: u32 = 9;

/// The summary of a revision names the beginning and the end of a maintenance.
pub(crate) const MAINTENANCE_SUMMARIES: u32 = 9;

/// A move waits while its new node repairs its firewall.
pub(crate) const PATIENT_MOVES: u32 = 9;

/// A run that passes options to any well-known image of PostgreSQL counts as a second server.
pub(crate) const POSTGRES_IMAGES: u32 = 9;

/// A group that has left sync needs no lease. The promotion after a clean shutdown waits for nothing,
/// and its old primary is reused if it has the same files.
pub(crate) const QUIET_SYNC: u32 = 9;

/// A retired copy belongs to the group that has used it last, also after a rename of its deployment.
pub(crate) const RENAMED_COPIES: u32 = 9;

/// A service keeps its anonymous volumes until its nodes report that they are gone.
pub(crate) const REPORTED_VOLUMES: u32 = 9;
