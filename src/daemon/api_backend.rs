//! The daemon's implementation of the API's [`Backend`] trait. It runs on the API threads and
//! passes requests to the main thread.

use crate::config;
use crate::content::{ClusterHandle, Content};
use crate::hub::{
    DescribeEntryHost, DigestChannels, FindStranger, ReadFollowPolls, StatusChannels,
};
use crate::main_requests::{Request, send_request};
use crate::network_setup::forwarders;
use futures_util::future::join_all;
use jaco_api::{
    Admission, Backend, BoxFuture, ByteStream, ChannelDigests, ChannelResult, Cluster, DataSizes,
    NodeConfig, PeerReachability, StandbyReading, SurveyQuery, SyncReading, VersionQuery,
};
use jaco_cluster_backup::{Backups, Parts};
use jaco_dns_providers::Resolvers;
use jaco_endpoints::view::{
    AddTargetRequest, BackupRequest, BackupView, BranchView, ChildView, FollowRequest, InitView,
    JoinRequest, JoinTokenView, JoinView, LastPolls, MoveProgressView, MovedPartView, ProjectFiles,
    ProxyView, RecoverRequest, RecoveryView, SettingsView, SupervisorName, UploadBackupRequest,
    UploadedBackupView, VersionView, WhyQuestion, WhyView,
};
use jaco_images::{Images, Lookup, ResolvedImage, WantedImage};
use jaco_inspect::{
    DiskReport, Inventory, InventoryRequest, LogNodes, MeasureDisk, MeasureUsage, RecallUsage,
    TakeInventory, Usages,
};
use jaco_inspect_core::{Excerpt, ExcerptRequest};
use jaco_kit::{Branch, Clock, Supervisor, task};
use jaco_membership::Host;
use jaco_model::access::Rights;
use jaco_model::catalog::{Catalog, Catalogs, ExportForm};
use jaco_model::command::{Command, Envelope, Reply};
use jaco_model::data::ImageLayout;
use jaco_model::entity::{
    BackupSchedule, BackupTarget, ClusterMeta, DataOperation, EntryHost, GroupKey, Instance,
    SettingText,
};
use jaco_model::local_backup::RepositoryKey;
use jaco_model::spec::SecretText;
use jaco_model::work::OpenSession;
use jaco_model::{DeploymentName, Fault, NodeId, RequestId, WallMs};
use jaco_postgres::Major;
use jaco_postgres::upgrade::survey::Survey;
use jaco_sessions::Work;
use jaco_state::State;
use jaco_volumes::{MeasuredPart, MoveProgress, SyncFigures, Volumes};
use jaco_why::{Listener, ListenerAnswers};
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// Returns the API's handle of the cluster.
pub(crate) fn cluster(
    ClusterHandle { requests, channels, .. }: ClusterHandle,
    Content { store, images, backups, volumes }: Content,
    host: &Host,
    file: Option<PathBuf>,
) -> Cluster {
    let config = &host.config;
    let clock = host.clock;
    let public_api = host.extra_api_addresses().into_iter().find(|at| !at.ip().is_loopback());
    let version = VersionView {
        version: jaco_release::VERSION.to_owned(),
        commit: jaco_release::COMMIT.to_owned(),
        built: jaco_release::BUILT.to_owned(),
        server_version: Some(jaco_release::VERSION.to_owned()),
    };
    let secrets = config.run_dir().join("secrets");
    let resolvers = Resolvers::configured_or_system(forwarders(&config.dns.forwarders));
    Cluster {
        membership: channels.membership.subscribe(),
        states: channels.state.subscribe().into(),
        content: store,
        images: images.clone(),
        uploads: Arc::default(),
        surveys: channels.surveys.clone(),
        clock,
        config: Arc::new(NodeConfig {
            version,
            public_api: public_api.map(|at| at.to_string()),
            admission: Admission {
                bind_paths: config.admission.bind_paths.clone(),
                requires_label: config.admission.require_label,
                own_paths: vec![config.data_dir.clone(), config.unix_socket.clone(), secrets],
            },
            dns_providers: config.acme_dns.keys().cloned().collect(),
            auto_feature_level: config.auto_feature_level,
            dashboard_disabled: config::disables_dashboard(file.as_deref()),
        }),
        backend: Arc::new(DaemonBackend {
            requests,
            channels,
            images,
            backups,
            volumes,
            clock,
            resolvers,
            file,
        }),
    }
}

/// The backend shared by all API threads.
struct DaemonBackend {
    requests: mpsc::Sender<Request>,
    channels: StatusChannels,
    images: Arc<Images>,
    backups: Arc<Backups>,
    volumes: Volumes,
    clock: Clock,
    /// The DNS resolvers that ACME orders use.
    resolvers: Resolvers,
    /// Path of the configuration file.
    file: Option<PathBuf>,
}

fn progress_view(progress: MoveProgress) -> MoveProgressView {
    let MoveProgress { pass, done_bytes, total_bytes, bytes_per_second } = progress;
    MoveProgressView { pass, done_bytes, total_bytes, bytes_per_second }
}

impl Backend for DaemonBackend {
    fn init(&self, name: Option<String>) -> BoxFuture<Result<InitView, Fault>> {
        send_request(&self.requests, |reply_tx| Request::Init(name, reply_tx))
    }

    fn join(&self, request: JoinRequest) -> BoxFuture<Result<JoinView, Fault>> {
        send_request(&self.requests, |reply_tx| Request::Join(request, reply_tx))
    }

    fn rejoin(&self, discard: bool) -> BoxFuture<Result<JoinView, Fault>> {
        send_request(&self.requests, |reply_tx| Request::Rejoin { discard, reply_tx })
    }

    fn recover(&self, request: RecoverRequest) -> BoxFuture<Result<RecoveryView, Fault>> {
        send_request(&self.requests, |reply_tx| Request::Recover(request, reply_tx))
    }

    fn backup(&self, request: BackupRequest) -> BoxFuture<Result<(BackupView, Parts), Fault>> {
        let backups = self.backups.clone();
        Box::pin(async move { backups.take(&request).await })
    }

    fn upload_backup(
        &self,
        request: UploadBackupRequest,
    ) -> BoxFuture<Result<UploadedBackupView, Fault>> {
        let backups = self.backups.clone();
        Box::pin(async move { backups.upload(request).await })
    }

    fn backup_schedule(&self) -> Option<BackupSchedule> {
        self.backups.schedule()
    }

    fn open_target(
        &self,
        request: AddTargetRequest,
        new_password: SecretText,
        nodes: Vec<NodeId>,
    ) -> BoxFuture<Result<(BackupTarget, bool), Fault>> {
        Box::pin(self.volumes.clone().open_target(request, new_password, nodes))
    }

    fn reach_branch(&self, request: FollowRequest) -> BoxFuture<Result<BranchView, Fault>> {
        Box::pin(jaco_follow::reach_branch(request))
    }

    fn follow_polls(&self, leader: &NodeId) -> BoxFuture<Result<LastPolls, Fault>> {
        Box::pin(self.channels.rpc.call(leader, ReadFollowPolls))
    }

    fn list_backups(
        &self,
        target: &str,
        groups: BTreeSet<GroupKey>,
        limit: Option<Duration>,
    ) -> BoxFuture<Result<Catalogs, Fault>> {
        Box::pin(self.volumes.clone().list_backups(target.to_owned(), groups, limit))
    }

    fn check_backups(&self, target: &str, group: &GroupKey) -> BoxFuture<Result<Catalog, Fault>> {
        Box::pin(self.volumes.clone().check_backups(target.to_owned(), group.clone()))
    }

    fn check_local_backups(&self, key: RepositoryKey) -> BoxFuture<Result<Catalog, Fault>> {
        Box::pin(self.volumes.clone().check_local(key))
    }

    fn export_backup(
        &self,
        target: &str,
        group: &GroupKey,
        backup: &str,
        form: ExportForm,
    ) -> BoxFuture<Result<ByteStream, Fault>> {
        let target = target.to_owned();
        let backup = backup.to_owned();
        Box::pin(self.volumes.clone().export_backup(target, group.clone(), backup, form))
    }

    fn measure_data(
        &self,
        group: &GroupKey,
        source: &NodeId,
        candidates: Vec<NodeId>,
    ) -> BoxFuture<Result<DataSizes, Fault>> {
        let volumes = self.volumes.clone();
        let group = group.clone();
        let source = source.clone();
        Box::pin(async move {
            let survey = volumes.survey_data(&source, &group).await?;
            let rooms = join_all(candidates.iter().map(|node| volumes.room_after(node, &survey)));
            let answers = rooms.await;
            let describe = |MeasuredPart { name, size, .. }| MovedPartView { name, size };
            let parts = survey.parts.into_iter().map(describe).collect();
            let mut sizes = DataSizes { parts, ..DataSizes::default() };
            for (node, answer) in candidates.into_iter().zip(answers) {
                if let Ok(room) = &answer {
                    sizes.in_the_way.insert(node.clone(), room.in_the_way.clone());
                }
                sizes.rooms.insert(node, answer.map(|room| room.left));
            }
            Ok(sizes)
        })
    }

    fn postgres_version(&self, query: VersionQuery) -> BoxFuture<Result<Option<Major>, Fault>> {
        let volumes = self.volumes.clone();
        let VersionQuery { node, name, copy, directory } = query;
        Box::pin(async move { volumes.postgres_version(&node, name, copy, directory).await })
    }

    fn survey_postgres(&self, query: SurveyQuery) -> BoxFuture<Result<Survey, Fault>> {
        let volumes = self.volumes.clone();
        let SurveyQuery { node, deployment, upgrade } = query;
        Box::pin(async move { volumes.survey_postgres(&node, deployment, upgrade).await })
    }

    fn move_progress(&self, operation: &DataOperation) -> BoxFuture<Option<MoveProgressView>> {
        let volumes = self.volumes.clone();
        let operation = operation.clone();
        Box::pin(async move { volumes.move_progress(&operation).await.map(progress_view) })
    }

    fn read_standby(&self, node: &NodeId, group: &GroupKey) -> BoxFuture<Option<StandbyReading>> {
        let volumes = self.volumes.clone();
        let node = node.clone();
        let group = group.clone();
        Box::pin(async move {
            let status = volumes.standby_status(&node, &group).await?;
            Some(StandbyReading {
                as_of: status.as_of,
                age: status.age,
                worst_age: status.worst_age,
                follows_log: status.follows_log,
                wal_obstacle: status.wal_obstacle,
                wal_as_of: status.wal_as_of,
                held_back: status.held_back,
                progress: status.progress.map(progress_view),
                fault: status.fault,
            })
        })
    }

    fn read_sync(&self, source: &NodeId, group: &GroupKey) -> BoxFuture<Option<SyncReading>> {
        let volumes = self.volumes.clone();
        let source = source.clone();
        let group = group.clone();
        Box::pin(async move {
            let SyncFigures { commit_delay_us, wal_bytes } =
                volumes.sync_figures(&source, &group).await?;
            Some(SyncReading { commit_delay_us, wal_bytes })
        })
    }

    fn join_token(
        &self,
        seed: RequestId,
        ttl: Duration,
    ) -> BoxFuture<Result<(JoinTokenView, Command), Fault>> {
        send_request(&self.requests, |reply_tx| Request::JoinToken(seed, ttl, reply_tx))
    }

    fn read(&self) -> BoxFuture<Result<u64, Fault>> {
        send_request(&self.requests, Request::Read)
    }

    fn cluster_time(&self) -> WallMs {
        self.channels.cluster_time(self.clock).unwrap_or_else(|| WallMs(self.clock.wall().0))
    }

    fn peer_reachability(&self) -> PeerReachability {
        self.channels.peer_reachability()
    }

    fn connect(&self, address: String) -> BoxFuture<Result<(), String>> {
        Box::pin(async move { jaco_membership::connect(&address).await.map(drop) })
    }

    fn propose(&self, envelope: Envelope) -> BoxFuture<Result<Reply, Fault>> {
        send_request(&self.requests, |reply_tx| Request::Propose(Box::new(envelope), reply_tx))
    }

    fn resolve_image(
        &self,
        deployment: DeploymentName,
        rights: &Rights,
        lookup: Lookup,
        caller: Arc<ProjectFiles>,
    ) -> BoxFuture<Result<ResolvedImage, Fault>> {
        let images = self.images.clone();
        let deploys_all = rights.deploys_all();
        Box::pin(async move {
            if deploys_all {
                images.resolve(&deployment, lookup, &caller).await
            } else {
                images.resolve_confined(&deployment, lookup, &caller).await
            }
        })
    }

    fn image_layout(
        &self,
        deployment: DeploymentName,
        image: WantedImage,
        caller: Arc<ProjectFiles>,
        may_pull: bool,
    ) -> BoxFuture<Result<Option<ImageLayout>, Fault>> {
        let images = self.images.clone();
        Box::pin(async move {
            images.read_config(&deployment, image, &caller, may_pull, |image| image.layout).await
        })
    }

    fn inventory(
        &self,
        node: &NodeId,
        request: &InventoryRequest,
    ) -> BoxFuture<Result<Inventory, Fault>> {
        Box::pin(self.channels.rpc.call(node, TakeInventory(request.clone())))
    }

    fn entry_host(&self, node: &NodeId) -> BoxFuture<Result<EntryHost, Fault>> {
        Box::pin(self.channels.rpc.call(node, DescribeEntryHost {}))
    }

    fn find_stranger(
        &self,
        node: &NodeId,
        address: IpAddr,
    ) -> BoxFuture<Result<Option<String>, Fault>> {
        Box::pin(self.channels.rpc.call(node, FindStranger { address }))
    }

    fn why(&self, state: Arc<State>, question: WhyQuestion) -> BoxFuture<Result<WhyView, Fault>> {
        let rpc = self.channels.rpc.clone();
        let resolvers = self.resolvers.clone();
        let suspects = self.channels.suspects.borrow().clone();
        let now = WallMs(self.clock.wall().0);
        Box::pin(jaco_inspect::why(rpc, resolvers, state, suspects, now, question))
    }

    fn listeners(
        &self,
        nodes: Vec<NodeId>,
        listeners: Vec<Listener>,
    ) -> BoxFuture<ListenerAnswers> {
        Box::pin(jaco_inspect::check_listeners(self.channels.rpc.clone(), nodes, listeners))
    }

    fn logs(&self) -> Arc<dyn LogNodes> {
        Arc::new(self.channels.rpc.clone())
    }

    fn session(&self, instance: &Instance, work: Work, input: ByteStream) -> ByteStream {
        jaco_sessions::open(&self.channels.rpc, instance, work, input)
    }

    fn copy_session(
        &self,
        copy: jaco_sessions::KeptCopy,
        work: Work,
        input: ByteStream,
    ) -> ByteStream {
        jaco_sessions::open_copy(&self.channels.rpc, copy, work, input)
    }

    fn measure_disk(&self, node: &NodeId) -> BoxFuture<Result<DiskReport, Fault>> {
        Box::pin(self.channels.rpc.call_unnamed(node, MeasureDisk {}))
    }

    fn open_sessions(&self, node: &NodeId) -> BoxFuture<Vec<OpenSession>> {
        Box::pin(jaco_sessions::list(&self.channels.rpc, node))
    }

    fn usage(&self, node: &NodeId, request: MeasureUsage) -> BoxFuture<Result<Usages, Fault>> {
        Box::pin(self.channels.rpc.call_unnamed(node, request))
    }

    fn recall_usage(
        &self,
        node: &NodeId,
        request: ExcerptRequest,
    ) -> BoxFuture<Result<Excerpt, Fault>> {
        Box::pin(self.channels.rpc.call_unnamed(node, RecallUsage(request)))
    }

    fn test_channels(&self, only: Option<&str>) -> BoxFuture<Vec<ChannelResult>> {
        self.channels.test_channels(only, self.cluster_time())
    }

    fn channel_digests(&self, node: &NodeId) -> BoxFuture<Result<ChannelDigests, Fault>> {
        Box::pin(self.channels.rpc.call(node, DigestChannels))
    }

    fn proxy(&self) -> Option<ProxyView> {
        self.channels.proxy.borrow().as_ref().map(jaco_inspect::proxy_view)
    }

    fn children(&self) -> Vec<ChildView> {
        let children = self.channels.supervisor.iter().flat_map(Supervisor::children);
        children
            .map(|child| ChildView {
                name: child.name.to_owned(),
                supervisor: supervisor_name(child.branch),
                running: child.is_running,
                restarts: child.restarts,
                failure: child.failure,
                mailbox_peak: child.mailbox.map(|mailbox| mailbox.peak as u64),
            })
            .collect()
    }

    fn metrics(&self) -> Option<String> {
        crate::metrics::text(&self.channels)
    }

    fn settings(&self, shared: &config::Settings) -> Result<SettingsView, Fault> {
        config::view(self.file.as_deref(), shared)
    }

    fn unopened_settings(&self) -> Vec<String> {
        self.channels.secret_settings.borrow().errors()
    }

    fn check_secret_setting(
        &self,
        key: String,
        text: SettingText,
    ) -> BoxFuture<Result<&'static str, Fault>> {
        let clock = self.clock;
        Box::pin(task::blocking(move || crate::secret_settings::check(&key, &text, clock)))
    }

    fn check_setting(&self, key: &str, value: Option<&str>) -> Result<(), Fault> {
        match key {
            ClusterMeta::RECOVERY_KEY => value
                .map_or(Ok(()), |recipient| jaco_cluster_backup::check_recipient(key, recipient)),
            _ => config::check_setting(key, value),
        }
    }
}

fn supervisor_name(branch: Branch) -> SupervisorName {
    match branch {
        Branch::Root => SupervisorName::Root,
        Branch::Control => SupervisorName::Control,
        Branch::Node => SupervisorName::Node,
        Branch::Network => SupervisorName::Network,
    }
}
