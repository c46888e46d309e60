//! [`TestDaemon`]: a [`Backend`] over the real state machine and a real content store, without
//! raft, peers or an engine.
//!
//! Long because the daemon answers every call of the backend.

mod gate;
mod link;
mod logs;

use crate::server::backend::{
    Backend, BoxFuture, ByteStream, DataSizes, Membership, PeerReachability, StandbyReading,
};
use crate::server::cluster_handle::{Cluster, NodeConfig};
use gate::Gate;
use jaco_api_core::disk::{DiskReport, Measurement, Occupant};
use jaco_api_core::standbys::sync::SyncReading;
use jaco_content::Store;
use jaco_endpoints::view::{
    AddTargetRequest, BackupRequest, BackupView, BranchView, FollowRequest, InitView, JoinRequest,
    JoinTokenView, JoinView, LastPolls, MoveProgressView, MovedPartView, ProjectFiles,
    RecoverRequest, RecoveryView, SettingsView, UploadBackupRequest, UploadedBackupView,
    WhyQuestion, WhyView,
};
use jaco_fixtures as fixtures;
use jaco_images::{Images, Lookup, ResolvedImage, WantedImage};
use jaco_inspect::{Inventory, InventoryRequest, LogNodes, MeasureUsage, Usages};
use jaco_inspect_core::{Excerpt, ExcerptRequest, UsageStore};
use jaco_kit::Clock;
use jaco_model::access::Rights;
use jaco_model::catalog::{Catalog, Catalogs, ExportForm, Notes, WalHistory};
use jaco_model::command::{Command, Envelope, Reply};
use jaco_model::data::ImageLayout;
use jaco_model::entity::{
    Backup, BackupSchedule, BackupTarget, DataOperation, EntryHost, GroupKey, ImagePin, Instance,
    Node, SettingText,
};
use jaco_model::local_backup::RepositoryKey;
use jaco_model::spec::SecretText;
use jaco_model::work::OpenSession;
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeId, RequestId, WallMs, level};
use jaco_peers::rpc::{Handlers, Rpc};
use jaco_state::State;
use jaco_why::{Listener, ListenerAnswers, ListenerStatus};
use link::Link;
use logs::TestLogs;
use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::net::IpAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;

/// One daemon that commits each command at once.
pub(crate) struct TestDaemon {
    link: Link,
    pub(crate) directory: tempfile::TempDir,
    /// The volumes, paths and writers of each node. A node without an entry has none.
    pub(crate) hosts: Mutex<BTreeMap<NodeId, Inventory>>,
    /// By reference. An image without an entry has no volumes.
    pub(crate) layouts: Mutex<BTreeMap<String, Result<ImageLayout, Fault>>>,
    /// A node that is missing here does not answer.
    pub(crate) entry_hosts: Mutex<BTreeMap<NodeId, EntryHost>>,
    pub(crate) sessions: Mutex<BTreeMap<NodeId, Vec<OpenSession>>>,
    /// The status of all listeners of each node. Those of a node without an entry are open.
    pub(crate) listeners: Mutex<BTreeMap<NodeId, ListenerStatus>>,
    pub(crate) suspects: Mutex<BTreeSet<NodeId>>,
    /// The reason why this daemon applies no entries.
    pub(crate) stall: Mutex<Option<Fault>>,
    pub(crate) is_stale: Mutex<bool>,
    pub(crate) floor_wait: Mutex<Option<level::FloorWait>>,
    pub(crate) missing_address: Mutex<Option<IpAddr>>,
    pub(crate) unplugged: Mutex<Option<String>>,
    /// The backups in every target, by the path of their repository.
    pub(crate) backups: Mutex<BTreeMap<String, Vec<Backup>>>,
    /// By the id of the backup.
    pub(crate) backup_notes: Mutex<BTreeMap<String, Notes>>,
    pub(crate) wal_histories: Mutex<BTreeMap<u64, WalHistory>>,
    /// The ids of the damaged snapshots in every repository.
    pub(crate) unreadable_snapshots: Mutex<Vec<String>>,
    /// The failure of each list of a repository.
    pub(crate) repository_faults: Mutex<BTreeMap<String, Fault>>,
    /// The requests for lists of backups so far.
    pub(crate) n_listings: AtomicUsize,
    pub(crate) rings: Mutex<BTreeMap<NodeId, UsageStore<Vec<u8>>>>,
    pub(crate) logs: Arc<TestLogs>,
    pub(crate) disks: Mutex<Disks>,
    pub(crate) image_lookups: Gate,
    pub(crate) proposals: Gate,
    /// The number of consistent reads.
    pub(crate) reads: AtomicUsize,
}

/// The answers of the nodes about their files.
#[derive(Debug, Default)]
pub(crate) struct Disks {
    /// The bytes of each group's only part, or the obstacle that its node finds. The default is 0.
    pub(crate) sizes: BTreeMap<String, Result<u64, Fault>>,
    /// The free bytes of each node. The default is 0.
    pub(crate) free: BTreeMap<NodeId, u64>,
    /// The paths on each node that a move to it would rename.
    pub(crate) in_the_way: BTreeMap<NodeId, Vec<String>>,
    /// The progress of every move.
    pub(crate) progress: Option<MoveProgressView>,
    /// The answer about every standby.
    pub(crate) standby: Option<StandbyReading>,
    /// The answer about every group in sync.
    pub(crate) sync: Option<SyncReading>,
}

impl TestDaemon {
    pub(crate) fn uninitialized() -> Arc<TestDaemon> {
        let membership = watch::Sender::new(Membership::Uninitialized);
        Arc::new(TestDaemon {
            link: Link {
                membership,
                state: watch::Sender::default(),
                rpc: Rpc::new(NodeId::to_string),
                awaits_local_backups: Arc::default(),
            },
            directory: tempfile::tempdir().unwrap(),
            hosts: Mutex::default(),
            layouts: Mutex::default(),
            entry_hosts: Mutex::default(),
            sessions: Mutex::default(),
            listeners: Mutex::default(),
            suspects: Mutex::default(),
            stall: Mutex::default(),
            is_stale: Mutex::default(),
            floor_wait: Mutex::default(),
            missing_address: Mutex::default(),
            unplugged: Mutex::default(),
            backups: Mutex::default(),
            backup_notes: Mutex::default(),
            wal_histories: Mutex::default(),
            unreadable_snapshots: Mutex::default(),
            repository_faults: Mutex::default(),
            n_listings: AtomicUsize::default(),
            rings: Mutex::default(),
            logs: Arc::default(),
            disks: Mutex::default(),
            image_lookups: Gate::default(),
            proposals: Gate::default(),
            reads: AtomicUsize::default(),
        })
    }

    /// Returns the first of these nodes, which leads. A node's id is its name.
    pub(crate) fn member_of(names: &[&str]) -> Arc<TestDaemon> {
        let daemon = TestDaemon::uninitialized();
        daemon.found(names[0]).unwrap();
        for (name, raft_id) in names.iter().zip(1..).skip(1) {
            let node = node(name, raft_id);
            daemon.change(|state| _ = state.nodes.insert(node.id.clone(), Arc::new(node)));
        }
        daemon
    }

    /// Returns a handle whose content store has no keys until [`Store::run`] is polled.
    pub(crate) fn cluster(self: &Arc<Self>) -> Cluster {
        let (link, directory) = (&self.link, self.directory.path());
        let content = Arc::new(Store::new(link.clone(), directory, directory));
        if let Some(me) = jaco_content::Cluster::me(link) {
            let mut handlers = Handlers::default();
            content.register(&mut handlers);
            link.rpc.set_own(me, Arc::new(handlers));
        }
        Cluster {
            backend: self.clone(),
            membership: link.membership.subscribe(),
            states: link.state.subscribe().into(),
            images: Arc::new(Images::new(link.clone(), content.clone(), Arc::default(), directory)),
            content,
            uploads: Arc::default(),
            surveys: Arc::default(),
            clock: Clock::new(),
            config: Arc::new(NodeConfig::default()),
        }
    }

    pub(crate) fn state(&self) -> Arc<State> {
        self.link.state.borrow().clone()
    }

    pub(crate) fn commit(&self, command: Command) -> Result<Reply, Fault> {
        self.link.commit(command)
    }

    /// Lets new code wait for local backups, which the test then reports for its nodes.
    pub(crate) fn await_local_backups(&self) {
        self.link.awaits_local_backups.store(true, Ordering::Relaxed);
    }

    /// Changes the state without a command.
    pub(crate) fn change(&self, change: impl FnOnce(&mut State)) {
        self.link.state.send_modify(|state| change(Arc::make_mut(state)));
    }

    fn found(&self, name: &str) -> Result<(), Fault> {
        self.commit(fixtures::init("c1", node(name, 1), None))?;
        self.commit(Command::raise_level(level::NEWEST))?;
        self.act_as(name);
        Ok(())
    }

    /// Makes this daemon another member, which leads.
    pub(crate) fn act_as(&self, name: &str) {
        let (node, leader) = (name.into(), Some(name.into()));
        self.set_membership(Membership::Member { node, leader });
    }

    pub(crate) fn set_membership(&self, membership: Membership) {
        self.link.membership.send_replace(membership);
    }
}

fn node(name: &str, raft_id: u64) -> Node {
    let mut node = fixtures::node(name, name, raft_id);
    node.facts.version = env!("CARGO_PKG_VERSION").to_owned();
    node
}

fn unsupported<T: Send + 'static>() -> BoxFuture<Result<T, Fault>> {
    Box::pin(async { Err(Fault::new(ErrorCode::Unsupported, "a test daemon cannot do this")) })
}

impl TestDaemon {
    fn catalog(&self, group: &GroupKey) -> Result<Catalog, Fault> {
        if let Some(fault) = self.repository_faults.lock().unwrap().get(&group.to_string()) {
            return Err(fault.clone());
        }
        let backups = self.backups.lock().unwrap().get(&group.to_string()).cloned();
        if group.is_project() && backups.is_none() {
            return Ok(Catalog::default());
        }
        Ok(Catalog {
            notes: self.backup_notes.lock().unwrap().clone(),
            unreadable: self.unreadable_snapshots.lock().unwrap().clone(),
            histories: self.wal_histories.lock().unwrap().clone(),
            ..Catalog::of(backups.unwrap_or_default())
        })
    }
}

impl Backend for TestDaemon {
    fn init(&self, _: Option<String>) -> BoxFuture<Result<InitView, Fault>> {
        let (cluster_id, name, node) = ("c1".to_owned(), "test".to_owned(), "a".to_owned());
        let view = InitView { cluster_id, name, node, pool: None, pool_reason: None };
        Box::pin(ready(self.found("a").map(|()| view)))
    }

    fn join(&self, _: JoinRequest) -> BoxFuture<Result<JoinView, Fault>> {
        unsupported()
    }

    fn rejoin(&self, _: bool) -> BoxFuture<Result<JoinView, Fault>> {
        unsupported()
    }

    fn recover(&self, _: RecoverRequest) -> BoxFuture<Result<RecoveryView, Fault>> {
        unsupported()
    }

    fn backup(&self, _: BackupRequest) -> BoxFuture<Result<(BackupView, ByteStream), Fault>> {
        let parts: ByteStream = Box::pin(futures_util::stream::iter([Ok(b"backup".to_vec())]));
        Box::pin(ready(Ok((BackupView::default(), parts))))
    }

    fn upload_backup(
        &self,
        _: UploadBackupRequest,
    ) -> BoxFuture<Result<UploadedBackupView, Fault>> {
        Box::pin(ready(Ok(UploadedBackupView::default())))
    }

    fn backup_schedule(&self) -> Option<BackupSchedule> {
        None
    }

    /// Another cluster owns the bucket `foreign`.
    fn open_target(
        &self,
        request: AddTargetRequest,
        _: SecretText,
        _: Vec<NodeId>,
    ) -> BoxFuture<Result<(BackupTarget, bool), Fault>> {
        let is_owned = request.url != "s3://foreign" || request.take_over;
        let target = BackupTarget {
            name: request.name,
            url: request.url,
            secret: "secret".into(),
            host_key: request.host_key,
            prune: request.prune,
            owned_in: is_owned.then(|| self.state().lineage().epoch),
            repositories: BTreeSet::new(),
            created_at: WallMs(1),
        };
        Box::pin(ready(Ok((target, request.password.is_none()))))
    }

    /// Each repository has only the branch `main`.
    fn reach_branch(&self, request: FollowRequest) -> BoxFuture<Result<BranchView, Fault>> {
        let branch = BranchView { head: "c1".to_owned(), host_key: request.host_key };
        let missing = Fault::new(ErrorCode::RepositoryUnavailable, "no such branch");
        Box::pin(ready(if request.branch == "main" { Ok(branch) } else { Err(missing) }))
    }

    fn follow_polls(&self, _: &NodeId) -> BoxFuture<Result<LastPolls, Fault>> {
        let poll = jaco_endpoints::view::FollowPoll { at: WallMs(0), head: Some("c2".to_owned()) };
        Box::pin(ready(Ok(LastPolls {
            branches: [("shop".into(), poll)].into(),
            ..LastPolls::default()
        })))
    }

    fn list_backups(
        &self,
        _: &str,
        groups: BTreeSet<GroupKey>,
        _: Option<Duration>,
    ) -> BoxFuture<Result<Catalogs, Fault>> {
        self.n_listings.fetch_add(1, Ordering::Relaxed);
        let catalogs = groups.into_iter().map(|group| (group.clone(), self.catalog(&group)));
        Box::pin(ready(Ok(catalogs.collect())))
    }

    fn check_backups(&self, _: &str, group: &GroupKey) -> BoxFuture<Result<Catalog, Fault>> {
        Box::pin(ready(self.catalog(group)))
    }

    fn check_local_backups(&self, key: RepositoryKey) -> BoxFuture<Result<Catalog, Fault>> {
        let state = self.state();
        let backups = state.local_repositories[&key].backups.iter().map(|own| own.backup.clone());
        let notes = self.backup_notes.lock().unwrap().clone();
        Box::pin(ready(Ok(Catalog { notes, ..Catalog::of(backups.collect()) })))
    }

    /// The bytes say what was exported.
    fn export_backup(
        &self,
        _: &str,
        _: &GroupKey,
        backup: &str,
        form: ExportForm,
    ) -> BoxFuture<Result<ByteStream, Fault>> {
        let files = match form {
            ExportForm::Tar => "tar".to_owned(),
            ExportForm::TarOf(directories) => directories.join(" "),
            ExportForm::Dump(path) if path.contains('/') => path,
            ExportForm::Dump(_) => "dump".to_owned(),
        };
        let text = format!("{files} of {backup:.4}");
        let parts: ByteStream = Box::pin(futures_util::stream::iter([Ok(text.into_bytes())]));
        Box::pin(ready(Ok(parts)))
    }

    fn measure_data(
        &self,
        group: &GroupKey,
        _: &NodeId,
        candidates: Vec<NodeId>,
    ) -> BoxFuture<Result<DataSizes, Fault>> {
        let disks = self.disks.lock().unwrap();
        let size = disks.sizes.get(&group.to_string()).cloned().unwrap_or(Ok(0));
        let sizes = size.map(|size| {
            let room = |node: NodeId| {
                let left = disks.free.get(&node).copied().unwrap_or_default().checked_sub(size);
                let full =
                    Fault::new(ErrorCode::NoSpace, format!("{node} has no room for {group}"));
                (node, left.ok_or(full))
            };
            let parts = vec![MovedPartView { name: "data".to_owned(), size }];
            let rooms = candidates.into_iter().map(room).collect();
            DataSizes { parts, rooms, in_the_way: disks.in_the_way.clone() }
        });
        Box::pin(ready(sizes))
    }

    fn postgres_version(
        &self,
        _: jaco_api_core::VersionQuery,
    ) -> BoxFuture<Result<Option<jaco_postgres::Major>, Fault>> {
        Box::pin(ready(Ok(None)))
    }

    fn survey_postgres(
        &self,
        _: jaco_api_core::SurveyQuery,
    ) -> BoxFuture<Result<jaco_postgres::upgrade::survey::Survey, Fault>> {
        Box::pin(ready(Ok(Default::default())))
    }

    fn move_progress(&self, _: &DataOperation) -> BoxFuture<Option<MoveProgressView>> {
        Box::pin(ready(self.disks.lock().unwrap().progress))
    }

    fn read_standby(&self, _: &NodeId, _: &GroupKey) -> BoxFuture<Option<StandbyReading>> {
        Box::pin(ready(self.disks.lock().unwrap().standby.clone()))
    }

    fn read_sync(&self, _: &NodeId, _: &GroupKey) -> BoxFuture<Option<SyncReading>> {
        Box::pin(ready(self.disks.lock().unwrap().sync))
    }

    fn join_token(
        &self,
        _: RequestId,
        _: Duration,
    ) -> BoxFuture<Result<(JoinTokenView, Command), Fault>> {
        unsupported()
    }

    fn read(&self) -> BoxFuture<Result<u64, Fault>> {
        self.reads.fetch_add(1, Ordering::Relaxed);
        Box::pin(ready(Ok(self.state().applied_index)))
    }

    fn cluster_time(&self) -> WallMs {
        WallMs(Clock::new().wall().0).max(self.state().cluster_time())
    }

    fn peer_reachability(&self) -> PeerReachability {
        let suspects = self.suspects.lock().unwrap().clone();
        PeerReachability {
            suspects,
            stall: self.stall.lock().unwrap().clone(),
            is_stale: *self.is_stale.lock().unwrap(),
            floor_wait: self.floor_wait.lock().unwrap().clone(),
            missing_address: *self.missing_address.lock().unwrap(),
            unplugged: self.unplugged.lock().unwrap().clone(),
            ..Default::default()
        }
    }

    fn connect(&self, address: String) -> BoxFuture<Result<(), String>> {
        Box::pin(ready(if address.starts_with("closed") { Err("refused".into()) } else { Ok(()) }))
    }

    fn propose(&self, envelope: Envelope) -> BoxFuture<Result<Reply, Fault>> {
        let link = self.link.clone();
        self.proposals.pass(move || link.apply(&envelope))
    }

    fn resolve_image(
        &self,
        _: DeploymentName,
        _: &Rights,
        Lookup { reference, .. }: Lookup,
        _: Arc<ProjectFiles>,
    ) -> BoxFuture<Result<ResolvedImage, Fault>> {
        let pin = ImagePin::registry(&reference, format!("sha256:{reference}"));
        self.image_lookups.pass(|| Ok(pin.into()))
    }

    fn image_layout(
        &self,
        _: DeploymentName,
        image: WantedImage,
        _: Arc<ProjectFiles>,
        _: bool,
    ) -> BoxFuture<Result<Option<ImageLayout>, Fault>> {
        let known = self.layouts.lock().unwrap().get(&image.pin.reference).cloned();
        Box::pin(ready(known.unwrap_or_else(|| Ok(ImageLayout::default())).map(Some)))
    }

    fn inventory(
        &self,
        node: &NodeId,
        request: &InventoryRequest,
    ) -> BoxFuture<Result<Inventory, Fault>> {
        let mut found = self.hosts.lock().unwrap().get(node).cloned().unwrap_or_default();
        let exists = |path: &String| (path.clone(), found.paths.contains_key(path));
        found.paths = request.paths.iter().map(exists).collect();
        found.volumes.retain(|name, _| request.volumes.contains(name));
        found.compose_volumes.retain(|volume| request.compose_keys.contains(&volume.key));
        found.privileged_volumes.retain(|_| request.lists_privileged_volumes);
        found.left_volumes.retain(|_| request.left_by.is_some());
        found.writers.retain(|_| request.writers_beside.is_some());
        Box::pin(ready(Ok(found)))
    }

    fn entry_host(&self, node: &NodeId) -> BoxFuture<Result<EntryHost, Fault>> {
        let host = self.entry_hosts.lock().unwrap().get(node).cloned();
        Box::pin(ready(host.ok_or_else(|| Fault::new(ErrorCode::NodeUnreachable, "no answer"))))
    }

    fn find_stranger(
        &self,
        _: &NodeId,
        address: IpAddr,
    ) -> BoxFuture<Result<Option<String>, Fault>> {
        let is_taken = address == IpAddr::from([192, 0, 2, 99]);
        Box::pin(ready(Ok(is_taken.then(|| "02:00:00:00:00:99".to_owned()))))
    }

    fn why(&self, state: Arc<State>, question: WhyQuestion) -> BoxFuture<Result<WhyView, Fault>> {
        let diagnosis = jaco_why::Diagnosis::new(state, &question);
        let observed = jaco_why::Observations { now: self.cluster_time(), ..Default::default() };
        Box::pin(ready(diagnosis.map(|diagnosis| diagnosis.explain(&observed))))
    }

    fn listeners(
        &self,
        nodes: Vec<NodeId>,
        listeners: Vec<Listener>,
    ) -> BoxFuture<ListenerAnswers> {
        let known = self.listeners.lock().unwrap();
        let answer = |node: NodeId| {
            let status = known.get(&node).cloned().unwrap_or(ListenerStatus::Open);
            (node, vec![status; listeners.len()])
        };
        Box::pin(ready(nodes.into_iter().map(answer).collect::<ListenerAnswers>()))
    }

    fn logs(&self) -> Arc<dyn LogNodes> {
        self.logs.clone()
    }

    fn session(&self, _: &Instance, _: jaco_sessions::Work, input: ByteStream) -> ByteStream {
        input
    }

    fn copy_session(
        &self,
        _: jaco_sessions::KeptCopy,
        _: jaco_sessions::Work,
        input: ByteStream,
    ) -> ByteStream {
        input
    }

    /// Node `b` fails to measure. Any other has the kept logs of two deployments.
    fn measure_disk(&self, node: &NodeId) -> BoxFuture<Result<DiskReport, Fault>> {
        let logs = |name: &str| Measurement {
            occupant: Occupant::KeptLogs { deployment: name.into() },
            mount_point: Some("/".to_owned()),
            bytes: 1,
            files: 1,
            gap: None,
        };
        let report = DiskReport {
            file_systems: [("/".to_owned(), Default::default())].into(),
            measurements: vec![logs("shop"), logs("shop-canary")],
            gaps: Vec::new(),
        };
        let failure = Fault::new(ErrorCode::DockerError, "its engine fails");
        Box::pin(ready(if node.as_str() == "b" { Err(failure) } else { Ok(report) }))
    }

    fn open_sessions(&self, node: &NodeId) -> BoxFuture<Vec<OpenSession>> {
        Box::pin(ready(self.sessions.lock().unwrap().get(node).cloned().unwrap_or_default()))
    }

    fn test_channels(&self, _: Option<&str>) -> BoxFuture<Vec<crate::ChannelResult>> {
        Box::pin(ready(Vec::new()))
    }

    fn channel_digests(&self, _: &NodeId) -> BoxFuture<Result<crate::ChannelDigests, Fault>> {
        Box::pin(ready(Ok([("ops".to_owned(), "1".to_owned())].into())))
    }

    /// Node `b` fails to measure.
    fn usage(&self, node: &NodeId, request: MeasureUsage) -> BoxFuture<Result<Usages, Fault>> {
        let usages = request.containers.into_iter().map(|id| (id, Default::default())).collect();
        let failure = Fault::new(ErrorCode::DockerError, "its engine fails");
        Box::pin(ready(if node.as_str() == "b" { Err(failure) } else { Ok(usages) }))
    }

    /// A node without a ring fails.
    fn recall_usage(
        &self,
        node: &NodeId,
        request: ExcerptRequest,
    ) -> BoxFuture<Result<Excerpt, Fault>> {
        let rings = self.rings.lock().unwrap();
        let now = WallMs(Clock::new().wall().0);
        let excerpt = rings.get(node).map(|ring| ring.excerpt(now, &request));
        Box::pin(ready(excerpt.ok_or_else(|| Fault::new(ErrorCode::Internal, "it has no ring"))))
    }

    fn children(&self) -> Vec<jaco_endpoints::view::ChildView> {
        Vec::new()
    }

    fn proxy(&self) -> Option<jaco_endpoints::view::ProxyView> {
        None
    }

    fn metrics(&self) -> Option<String> {
        let series = |name| {
            let domain = format!("domain=\"{name}.example.com\"");
            format!(
                "# requests\nrequests{{{domain},service=\"{name}/web\"}} 1\nexpiry{{{domain}}} 1\n"
            )
        };
        Some(self.state().deployments.keys().map(series).collect())
    }

    fn settings(&self, _: &BTreeMap<String, String>) -> Result<SettingsView, Fault> {
        Ok(SettingsView::default())
    }

    fn unopened_settings(&self) -> Vec<String> {
        Vec::new()
    }

    fn check_secret_setting(
        &self,
        _: String,
        _: SettingText,
    ) -> BoxFuture<Result<&'static str, Fault>> {
        Box::pin(ready(Ok("webhook")))
    }

    fn check_setting(&self, _: &str, _: Option<&str>) -> Result<(), Fault> {
        Ok(())
    }
}
