//! The [`Backend`] trait: the API's interface to the rest of the daemon.

use futures_util::Stream;
use jaco_api_core::disk::DiskReport;
use jaco_api_core::standbys::sync::SyncReading;
use jaco_api_core::{SurveyQuery, VersionQuery};
use jaco_endpoints::ChannelResult;
use jaco_endpoints::view::{
    AddTargetRequest, BackupRequest, BackupView, BranchView, ChildView, FollowRequest, InitView,
    JoinRequest, JoinTokenView, JoinView, LastPolls, MeshPath, MoveProgressView, MovedPartView,
    ProjectFiles, ProxyView, RecoverRequest, RecoveryView, SettingsView, UploadBackupRequest,
    UploadedBackupView, WhyQuestion, WhyView,
};
use jaco_images::{Lookup, ResolvedImage, WantedImage};
use jaco_inspect::{Inventory, InventoryRequest, LogNodes, MeasureUsage, Usages};
use jaco_inspect_core::{Excerpt, ExcerptRequest};
use jaco_model::access::Rights;
use jaco_model::catalog::{Catalog, Catalogs, ExportForm};
use jaco_model::command::{Command, Envelope, Reply};
use jaco_model::data::ImageLayout;
use jaco_model::entity::{
    BackupSchedule, BackupTarget, DataOperation, EntryHost, GroupKey, Instance, SettingText,
};
use jaco_model::local_backup::RepositoryKey;
use jaco_model::spec::SecretText;
use jaco_model::work::OpenSession;
use jaco_model::{DeploymentName, Fault, Millis, NodeId, RequestId, WallMs};
use jaco_postgres::Major;
use jaco_postgres::upgrade::survey::Survey;
use jaco_sessions::Work;
use jaco_state::State;
use jaco_why::{Listener, ListenerAnswers};
use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

/// A future that may move between threads.
pub type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The bytes of a download or a session. An error aborts it.
pub type ByteStream = Pin<Box<dyn Stream<Item = Result<Vec<u8>, Fault>> + Send>>;

/// The digests of a node's alert channels by name; empty text for one that it cannot read.
pub type ChannelDigests = BTreeMap<String, String>;

/// The parts of a data group, and the room that other nodes have for them.
#[derive(Clone, Debug, Default)]
pub struct DataSizes {
    pub parts: Vec<MovedPartView>,
    /// The bytes that each node would have left, or the reason why it cannot take the parts.
    pub rooms: BTreeMap<NodeId, Result<u64, Fault>>,
    /// The paths on each node that a move to it would rename.
    pub in_the_way: BTreeMap<NodeId, Vec<String>>,
}

/// A standby, as its own node reports it.
#[derive(Clone, Debug, Default)]
pub struct StandbyReading {
    /// The time up to which it has all writes. `None` until it is whole.
    pub as_of: Option<WallMs>,
    pub age: Option<Millis>,
    /// The highest age of the last hour.
    pub worst_age: Option<Millis>,
    pub follows_log: bool,
    /// The reason why the WAL of a PostgreSQL server is not shipped.
    pub wal_obstacle: Option<String>,
    /// The later time of the WAL, if a promotion would use all of it.
    pub wal_as_of: Option<WallMs>,
    /// The reason why it is not refreshed more often, with the remedy.
    pub held_back: Option<String>,
    /// The pass that runs while it is filled.
    pub progress: Option<MoveProgressView>,
    /// The error that keeps it from being refreshed.
    pub fault: Option<Fault>,
}

/// The cluster membership of this daemon.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Membership {
    /// No marker file: `cluster init` comes first.
    Uninitialized,
    /// A member that is replaying its log after a restart.
    CatchingUp,
    /// A member whose durable state is unusable. `node rejoin` recovers it.
    Failed(Fault),
    Member {
        /// This node.
        node: NodeId,
        /// The leader, while there is one.
        leader: Option<NodeId>,
    },
}

impl Membership {
    /// Returns true if this node is the leader or has contact with one. A node that does not vote
    /// keeps the name of an unreachable leader indefinitely.
    pub fn has_leader(&self, suspects: &BTreeSet<NodeId>) -> bool {
        matches!(self, Membership::Member { leader: Some(leader), .. } if !suspects.contains(leader))
    }
}

/// Reachability of the peers as seen from this node, and the node's own health. It is not replicated.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerReachability {
    /// Nodes that this node or most observers cannot reach.
    pub suspects: BTreeSet<NodeId>,
    /// Time since the last contact with each peer.
    pub ages: BTreeMap<NodeId, Duration>,
    /// State of the mesh path to each peer.
    pub paths: BTreeMap<NodeId, MeshPath>,
    /// The defects that this node has found in itself. The state may never list them.
    pub own_defects: jaco_model::entity::Defects,
    /// The reason why this node applies no entries, if it does not.
    pub stall: Option<Fault>,
    /// This node has had no contact with a leader for longer than an election takes.
    pub is_stale: bool,
    /// Set while the cluster waits for its raise to the floor.
    pub floor_wait: Option<jaco_model::level::FloorWait>,
    /// The listen address of this node, while its host lacks it.
    pub missing_address: Option<IpAddr>,
    /// The interface with that address, while it has no carrier.
    pub unplugged: Option<String>,
}

impl PeerReachability {
    /// A leader sends several heartbeats per second, so this silence has no harmless cause.
    const LEADER_SILENCE_MAX: Duration = Duration::from_secs(10);

    /// Returns true for a suspect from which nothing has arrived for some seconds. A call to it
    /// would only wait for its timeout.
    pub(crate) fn is_silent(&self, node: &NodeId) -> bool {
        self.suspects.contains(node) && self.ages.get(node).is_none_or(|age| age.as_secs() >= 3)
    }

    /// Adds a silent leader to the suspects. An overloaded node discards its failed probes, and
    /// would otherwise take its state and its tokens for current.
    #[must_use]
    pub fn with_silent_leader(mut self, membership: &Membership) -> PeerReachability {
        if let Membership::Member { node, leader: Some(leader) } = membership
            && leader != node
            && self.ages.get(leader).is_some_and(|age| *age >= Self::LEADER_SILENCE_MAX)
        {
            self.suspects.insert(leader.clone());
        }
        self
    }
}

/// The operations that need the daemon's main thread, its engine, its peers or its files.
pub trait Backend: Send + Sync + 'static {
    /// Makes this daemon the first member of a new cluster.
    fn init(&self, name: Option<String>) -> BoxFuture<Result<InitView, Fault>>;

    /// Joins the cluster of a peer.
    fn join(&self, request: JoinRequest) -> BoxFuture<Result<JoinView, Fault>>;

    /// Joins again with an empty log, keeping this node's identity. With `discard`, the node follows
    /// a rescue even if that loses commands.
    fn rejoin(&self, discard: bool) -> BoxFuture<Result<JoinView, Fault>>;

    /// Inspects the survivors of a lost majority. If the request confirms it, the daemon restarts as
    /// the only voter.
    fn recover(&self, request: RecoverRequest) -> BoxFuture<Result<RecoveryView, Fault>>;

    fn backup(&self, request: BackupRequest) -> BoxFuture<Result<(BackupView, ByteStream), Fault>>;

    /// Takes a backup of the cluster, and stores it in a target.
    fn upload_backup(
        &self,
        request: UploadBackupRequest,
    ) -> BoxFuture<Result<UploadedBackupView, Fault>>;

    /// The state of this node's scheduled backups, if it has any.
    fn backup_schedule(&self) -> Option<BackupSchedule>;

    /// Connects to a backup target, checks or writes its owner, probes it from `nodes`, and stores
    /// its secrets in the content store. Returns the record to propose, and true if the target has
    /// `new_password`, because neither the request nor the state has one for it.
    fn open_target(
        &self,
        request: AddTargetRequest,
        new_password: SecretText,
        nodes: Vec<NodeId>,
    ) -> BoxFuture<Result<(BackupTarget, bool), Fault>>;

    /// Asks a git server for the head of a branch.
    fn reach_branch(&self, request: FollowRequest) -> BoxFuture<Result<BranchView, Fault>>;

    fn follow_polls(&self, leader: &NodeId) -> BoxFuture<Result<LastPolls, Fault>>;

    /// Reads the backups of data groups from a target, for at most `limit`. A group that has no
    /// repository there has none.
    fn list_backups(
        &self,
        target: &str,
        groups: BTreeSet<GroupKey>,
        limit: Option<Duration>,
    ) -> BoxFuture<Result<Catalogs, Fault>>;

    /// Lists the backups of a group after reading all their data. Damage raises the group's alert.
    fn check_backups(&self, target: &str, group: &GroupKey) -> BoxFuture<Result<Catalog, Fault>>;

    /// Like [`Backend::check_backups`], for a local repository on any node. Damage raises no alert.
    fn check_local_backups(&self, key: RepositoryKey) -> BoxFuture<Result<Catalog, Fault>>;

    /// Reads the backup with this full id as a tar, or only its dump. A failure cuts the stream
    /// with an error.
    fn export_backup(
        &self,
        target: &str,
        group: &GroupKey,
        backup: &str,
        form: ExportForm,
    ) -> BoxFuture<Result<ByteStream, Fault>>;

    /// Measures the data of a group on `source`, and asks `candidates` for their room. Fails with an
    /// obstacle to a move that only `source` can see.
    fn measure_data(
        &self,
        group: &GroupKey,
        source: &NodeId,
        candidates: Vec<NodeId>,
    ) -> BoxFuture<Result<DataSizes, Fault>>;

    /// Reads the major version of PostgreSQL's data on a node. `None` if there is no such data.
    fn postgres_version(&self, query: VersionQuery) -> BoxFuture<Result<Option<Major>, Fault>>;

    /// Asks a running PostgreSQL what it has.
    fn survey_postgres(&self, query: SurveyQuery) -> BoxFuture<Result<Survey, Fault>>;

    /// Returns `None` unless a move or an upgrade is copying, and its node answers within a second.
    fn move_progress(&self, operation: &DataOperation) -> BoxFuture<Option<MoveProgressView>>;

    /// Returns `None` unless `node` has the group's standby, and answers within a second.
    fn read_standby(&self, node: &NodeId, group: &GroupKey) -> BoxFuture<Option<StandbyReading>>;

    /// Asks the primary's node for the figures of a group in sync. `None` if it does not answer.
    fn read_sync(&self, source: &NodeId, group: &GroupKey) -> BoxFuture<Option<SyncReading>>;

    /// Returns a join token and the command that makes it valid. Its secret depends only on `seed`
    /// and a key that lasts as long as this process.
    fn join_token(
        &self,
        seed: RequestId,
        ttl: Duration,
    ) -> BoxFuture<Result<(JoinTokenView, Command), Fault>>;

    /// Waits until the local state includes every write acknowledged before the call, which makes
    /// the next read linearizable. Returns the log index.
    fn read(&self) -> BoxFuture<Result<u64, Fault>>;

    /// Returns cluster time, which a wrong clock on this host does not affect.
    fn cluster_time(&self) -> WallMs;

    fn peer_reachability(&self) -> PeerReachability;

    /// Opens a TCP connection to `host:port` and closes it. The error is the reason for a failure.
    fn connect(&self, address: String) -> BoxFuture<Result<(), String>>;

    /// Proposes a command and returns once it is durable and applied.
    fn propose(&self, envelope: Envelope) -> BoxFuture<Result<Reply, Fault>>;

    /// Resolves the image of a service through this node's engine, among those that a caller with
    /// `rights` may use.
    fn resolve_image(
        &self,
        deployment: DeploymentName,
        rights: &Rights,
        lookup: Lookup,
        caller: Arc<ProjectFiles>,
    ) -> BoxFuture<Result<ResolvedImage, Fault>>;

    /// Returns `None` if no engine has the image, and it may not be pulled.
    fn image_layout(
        &self,
        deployment: DeploymentName,
        image: WantedImage,
        caller: Arc<ProjectFiles>,
        may_pull: bool,
    ) -> BoxFuture<Result<Option<ImageLayout>, Fault>>;

    /// Checks which of the requested volumes, paths and networks exist on `node`.
    fn inventory(
        &self,
        node: &NodeId,
        request: &InventoryRequest,
    ) -> BoxFuture<Result<Inventory, Fault>>;

    /// Asks `node` for its subnets and the settings that the entry depends on.
    fn entry_host(&self, node: &NodeId) -> BoxFuture<Result<EntryHost, Fault>>;

    /// Returns the MAC address of the host that answers for `address` on a link of `node`.
    fn find_stranger(
        &self,
        node: &NodeId,
        address: IpAddr,
    ) -> BoxFuture<Result<Option<String>, Fault>>;

    /// Answers a `jaco why` question from `state` and from live facts of the nodes involved.
    fn why(&self, state: Arc<State>, question: WhyQuestion) -> BoxFuture<Result<WhyView, Fault>>;

    /// Asks `nodes` for the status of `listeners`. A node that cannot answer is left out.
    fn listeners(&self, nodes: Vec<NodeId>, listeners: Vec<Listener>)
    -> BoxFuture<ListenerAnswers>;

    /// The logs of all nodes.
    fn logs(&self) -> Arc<dyn LogNodes>;

    /// Opens a session with an instance. Takes pieces of frames, and returns whole ones.
    fn session(&self, instance: &Instance, work: Work, input: ByteStream) -> ByteStream;

    /// Like [`Backend::session`], with a retired or diverged copy.
    fn copy_session(
        &self,
        copy: jaco_sessions::KeptCopy,
        work: Work,
        input: ByteStream,
    ) -> ByteStream;

    /// Has `node` measure what takes the space of its disks.
    fn measure_disk(&self, node: &NodeId) -> BoxFuture<Result<DiskReport, Fault>>;

    /// Lists the sessions in the containers of `node`, or none if it cannot answer.
    fn open_sessions(&self, node: &NodeId) -> BoxFuture<Vec<OpenSession>>;

    /// Measures what containers on `node` use.
    fn usage(&self, node: &NodeId, request: MeasureUsage) -> BoxFuture<Result<Usages, Fault>>;

    /// Returns some of the samples that `node` keeps of its use.
    fn recall_usage(
        &self,
        node: &NodeId,
        request: ExcerptRequest,
    ) -> BoxFuture<Result<Excerpt, Fault>>;

    /// Sends a test message through each alert channel of this node, or `only` through one.
    fn test_channels(&self, only: Option<&str>) -> BoxFuture<Vec<ChannelResult>>;

    fn channel_digests(&self, node: &NodeId) -> BoxFuture<Result<ChannelDigests, Fault>>;

    /// This node's metrics in the Prometheus text format, or `None` if they are disabled.
    fn metrics(&self) -> Option<String>;

    /// The status of the daemon's cores, tasks and threads.
    fn children(&self) -> Vec<ChildView>;

    /// The proxy processes of this node, unless it has started none.
    fn proxy(&self) -> Option<ProxyView>;

    /// The effective values of the cluster-wide settings on this node, given the overrides in
    /// `shared`.
    fn settings(&self, shared: &BTreeMap<String, String>) -> Result<SettingsView, Fault>;

    /// Returns a sentence for each secret setting of the cluster that this node cannot open.
    fn unopened_settings(&self) -> Vec<String>;

    /// Rejects a secret setting that could not be used, and returns the type of any other.
    fn check_secret_setting(
        &self,
        key: String,
        text: SettingText,
    ) -> BoxFuture<Result<&'static str, Fault>>;

    /// Rejects a key that cannot be set cluster-wide, or an invalid value.
    fn check_setting(&self, key: &str, value: Option<&str>) -> Result<(), Fault>;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_silent_leader_becomes_a_suspect() {
        let suspects = |leader: &str| {
            let ages = [("a", 60), ("b", 60), ("c", 1)];
            let ages = ages.map(|(node, age)| (node.into(), Duration::from_secs(age))).into();
            let membership = Membership::Member { node: "a".into(), leader: Some(leader.into()) };
            let peers = PeerReachability { ages, ..Default::default() };
            Vec::from_iter(peers.with_silent_leader(&membership).suspects)
        };
        assert_eq!(["a", "b", "c"].map(suspects), [vec![], vec![NodeId::from("b")], vec![]]);
    }
}
