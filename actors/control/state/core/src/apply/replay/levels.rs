//! The rules that have begun with a feature level up to the floor. Each constant is that level.

/// Replicas take the lowest free index, volumes record their slot, and a drain respects host paths.
pub(crate) const INDEX_REUSE: u32 = 5;

/// Singletons run under a lease.
pub(crate) const LEASES: u32 = 5;

/// The time at which a node goes down or comes back is recorded, and so is the loss of an instance.
pub(crate) const LIVENESS_TIMES: u32 = 5;

/// The hint for an exhausted pool says how to grow it.
pub(crate) const POOL_GROWTH: u32 = 5;

/// An apply or a restart resumes a paused rollout.
pub(crate) const RETRIES: u32 = 5;

/// A volume with a `device` can get other options.
pub(crate) const DEVICE_CHANGES: u32 = 6;

/// The state has events.
pub(crate) const EVENTS: u32 = 6;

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

/// Data can move, and the constraints of its services follow a switch.
pub(crate) const MOVES: u32 = 7;

/// A scheduled run that cannot have started can get another node or replica.
pub(crate) const MOVING_RUNS: u32 = 7;

/// A switch moves the records of all local volumes that its slots mount, or is refused.
pub(crate) const MOVING_VOLUMES: u32 = 7;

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

/// The report of an unclean stop is an event, and no fault of the instance.
pub(crate) const UNCLEAN_STOPS: u32 = 7;

/// A copy with unsaved files does not expire. Before, only the leader holds back its expiry.
pub(crate) const UNSAVED_DATA: u32 = 7;

/// A scheduled run that still waits takes each new revision of its deployment.
pub(crate) const UPDATED_WAITING_RUNS: u32 = 7;

/// A followed image that would cost data, or that was rolled back, waits for an approval.
pub(crate) const APPROVALS: u32 = 8;

/// A retired standby is removed early if it is a duplicate, and its refreshes do not stop its expiry.
pub(crate) const FORMER_STANDBYS: u32 = 8;

/// The current revision also lists the anonymous volumes of the containers that it keeps.
pub(crate) const RETIRED_SERVICES: u32 = 8;

/// The standby that a move leaves behind has an unknown age until its next refresh.
pub(crate) const STANDBY_AGES: u32 = 8;

/// A diverged copy records the times of the data that has replaced it.
pub(crate) const WAL_TIMES: u32 = 8;

/// The approval of a privileged service's image needs the privileged right.
pub(crate) const ITEMISED_APPROVALS: u32 = 9;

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
