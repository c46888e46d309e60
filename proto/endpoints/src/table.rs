//! The table of endpoints. A row has the arguments, the reply, the route, the access class and,
//! after `on`, the [`Subject`] on which the caller needs that access.
//!
//! The server tries the routes in order and runs a regular expression for each pattern, so the most
//! frequent requests come first.

use crate::Access::{Admin, Authenticated, Documents, Host, Operate, Public, Read, Share};
use crate::Subject;
use crate::changes::{ChangesQuery, FieldChange};
use crate::copy::CopyRequest;
use crate::endpoint::{Endpoint, Visit, endpoints};
use crate::events::{EventPage, EventsQuery};
use crate::logs::{LogEvent, LogsRequest};
use crate::notify::{ChannelTestRequest, ChannelTestView};
use crate::query::*;
use crate::reply::{Download, Json, JsonOrLines, Lines, Raw, Session};
use crate::request::{Body, Chunk, Chunks, Request, decode_query, encode_query};
use crate::route::{Route, delete, get, post, session};
use crate::session::*;
use crate::stats::{StatsQuery, StatsView};
use crate::usage::{UsageQuery, UsageView};
use crate::view::*;
use jaco_model::entity::{AuditEvent, ClusterNetwork, CredentialKey};
use jaco_model::{ContentId, Fault};

endpoints! {
    // Deployments

    /// Lists the deployments.
    ListDeployments {} -> Json<Vec<DeploymentSummary>> = get("/v1/deployments", Read), on Visible;
    /// Applies resolved documents as a new revision.
    Apply { body: ApplyRequest } -> Json<AppliedView>
        = post("/v1/deployments", Operate).slow(), on Deployment(body.documents.name);
    /// Previews an apply.
    Plan { body: PlanRequest } -> Json<PreviewView>
        = post("/v1/plan", Documents).preview(), on Deployment(body.documents.name);
    /// Shows one revision of a deployment, with its documents.
    GetDeployment { path: name, query: DeploymentQuery } -> Json<DeploymentView>
        = get("/v1/deployments/{name}", Documents), on Deployment(name);
    /// Names the uploads for which an apply would keep the current files, although their ids differ.
    CompareFiles { path: name, body: ProjectFiles } -> Json<Vec<String>>
        = post("/v1/deployments/{name}/compare", Documents).slow(), on Deployment(name);
    /// Starts removing a deployment.
    DeleteDeployment { path: name, query: DeleteQuery } -> Json<DeletedView>
        = delete("/v1/deployments/{name}", Operate).accepted(), on Deployment(name);
    /// Previews the removal of a deployment.
    PlanDelete { path: name, query: DeleteQuery } -> Json<DeletedView>
        = get("/v1/deployments/{name}/delete/plan", Documents).preview(), on Deployment(name);
    /// Lists the retained revisions, newest first.
    GetHistory { path: name } -> Json<Vec<RevisionView>>
        = get("/v1/deployments/{name}/history", Read), on Deployment(name);
    /// Lists the fields that differ between two revisions, without values that could be secret.
    GetChanges { path: name, query: ChangesQuery } -> Json<Vec<FieldChange>>
        = get("/v1/deployments/{name}/changes", Read), on Deployment(name);
    /// Lists the routes and published ports at which a deployment answers now.
    ListAddresses { path: name } -> Json<Vec<AddressRow>>
        = get("/v1/deployments/{name}/addresses", Read), on Deployment(name);
    /// Restores an earlier revision as a new one.
    Rollback { path: name, body: RollbackRequest } -> Json<AppliedView>
        = post("/v1/deployments/{name}/rollback", Operate).slow(), on Deployment(name);
    /// Previews a rollback.
    PlanRollback { path: name, query: RollbackRequest } -> Json<RollbackPreviewView>
        = get("/v1/deployments/{name}/rollback/plan", Read).preview(), on Deployment(name);
    /// Overrides the replica counts of the files.
    Scale { path: name, body: ScaleRequest } -> Json<ScaledView>
        = post("/v1/deployments/{name}/scale", Operate), on Deployment(name);
    /// Stops services, against the order of their dependencies.
    StopServices { path: name, body: SwitchRequest } -> Json<SwitchedView>
        = post("/v1/deployments/{name}/stop", Operate), on Deployment(name);
    /// Starts stopped services, and those that they depend on.
    StartServices { path: name, body: SwitchRequest } -> Json<SwitchedView>
        = post("/v1/deployments/{name}/start", Operate), on Deployment(name);
    /// Streams the progress of a change. The last line has the result.
    Wait { path: name, query: WaitQuery } -> Lines<Progress>
        = get("/v1/deployments/{name}/wait", Read), on Deployment(name);

    // The daemon

    /// Succeeds as long as the daemon serves requests.
    GetHealth {} -> Raw = get("/healthz", Public).media_type("text/plain");
    /// Succeeds if this node is a member that has replayed its log and has a leader.
    GetReadiness {} -> Raw = get("/readyz", Public).media_type("text/plain");
    /// Returns this node's metrics in the Prometheus text format.
    GetMetrics {} -> Raw
        = get("/metrics", Read).media_type("text/plain; version=0.0.4; charset=utf-8"), on Visible;
    /// Returns the OpenAPI document.
    GetOpenApi {} -> Raw = get("/v1/openapi.json", Public);
    /// Shows the version of the daemon.
    GetVersion {} -> Json<VersionView> = get("/v1/version", Public);

    // The cluster

    /// Shows the cluster, its leader and its members. Also works on a node without a cluster.
    /// A caller without a token gets only `initialized`.
    GetCluster {} -> Json<ClusterView> = get("/v1/cluster", Public);
    /// Says what the cluster lacks for production: voters, alert channels and backups.
    GetAdvice {} -> Json<Vec<Advice>> = get("/v1/advice", Read).slow(), on Visible;
    /// Makes this node the first member of a new cluster.
    InitCluster { body: InitRequest } -> Json<InitView> = post("/v1/cluster/init", Host);
    /// Joins the cluster of a peer, with a join token.
    JoinCluster { body: JoinRequest } -> Json<JoinView> = post("/v1/cluster/join", Host);
    /// Joins again with an empty log, under this node's identity.
    RejoinCluster {} -> Json<JoinView> = post("/v1/cluster/rejoin", Host);
    /// Inspects the survivors of a lost majority, or makes this node the only voter.
    RecoverCluster { body: RecoverRequest } -> Json<RecoveryView>
        = post("/v1/cluster/recover", Host).slow();
    /// Follows a rescued cluster, and gives up the commands of this node's log that it lacks.
    DiscardLog {} -> Json<JoinView> = post("/v1/cluster/discard", Host).slow();
    /// Previews a rekey, with the removals that must precede it.
    PlanRekey { body: RekeyRequest } -> Json<RekeyPlanView> = post("/v1/cluster/rekey/plan", Host);
    /// Replaces the cluster CA, revokes all tokens, and starts replacing the other shared keys.
    RekeyCluster { body: RekeyRequest } -> Json<RekeyView>
        = post("/v1/cluster/rekey", Host).accepted();
    /// Shows the progress of the last rekey, and what only the user can change.
    GetRekey {} -> Json<RekeyView> = get("/v1/cluster/rekey", Host);
    /// Ends the pause after `restore --paused`.
    ResumeCluster {} -> Json<ResumedView> = post("/v1/cluster/resume", Admin);
    /// Returns a backup of the cluster, as tar.gz, encrypted with age if there is a key.
    TakeBackup { body: BackupRequest } -> Download<BackupView>
        = post("/v1/backup", Admin).slow().media_type("application/octet-stream");
    /// Stores an encrypted backup of the cluster in a target.
    UploadBackup { body: UploadBackupRequest } -> Json<UploadedBackupView>
        = post("/v1/backup/upload", Admin).slow();
    /// Raises the feature level to the newest, if all nodes support it.
    RaiseLevel {} -> Json<RaisedView> = post("/v1/cluster/features", Admin);
    /// Gives up the content that no member can decrypt.
    ResetKeys { body: ResetKeysRequest } -> Json<ResetKeysView>
        = post("/v1/cluster/keys/reset", Admin);
    /// Shows the cluster-wide settings.
    GetSettings {} -> Json<SettingsView> = get("/v1/cluster/settings", Admin);
    /// Changes cluster-wide settings, and shows those that the request names.
    ChangeSettings { body: ChangeSettingsRequest } -> Json<SettingsView>
        = post("/v1/cluster/settings", Admin);
    /// Sends a test message through the alert channels of the responding node, and compares them
    /// with those of the other nodes.
    TestChannels { body: ChannelTestRequest } -> Json<ChannelTestView>
        = post("/v1/notify/test", Admin).slow();

    // Replicas

    /// Shows deployments, replicas, routes and certificates.
    GetStatus { query: StatusQuery } -> JsonOrLines<StatusView, StatusView>
        = get("/v1/status", Read), on Visible;
    /// Shows the problems, deployments, replicas and nodes of the dashboard's first screen.
    GetOverview { query: OverviewQuery } -> JsonOrLines<OverviewView, OverviewView>
        = get("/v1/overview", Read), on Visible;
    /// Lists replicas.
    ListReplicas { query: ReplicasQuery } -> Json<Vec<ReplicaRow>>
        = get("/v1/replicas", Read), on Visible;
    /// Shows a replica or one of its instances, with its history.
    GetReplica { path: id } -> Json<ReplicaDetail> = get("/v1/replicas/{id}", Read), on Visible;
    /// Replaces or restarts the containers of a deployment, service or replica.
    Restart { body: RestartRequest } -> Json<RestartedView>
        = post("/v1/restart", Operate), on Target(body.target);
    /// Lists the changes to data that a restart would make, and restarts nothing.
    PlanRestart { body: RestartRequest } -> Json<RestartedView>
        = post("/v1/restart/plan", Operate).preview(), on Target(body.target);
    /// Streams log lines, merged over replicas.
    GetLogs { query: LogsQuery } -> Lines<LogItem> = get("/v1/logs", Read), on Visible;
    /// Streams the logs of several targets, with the positions from which a client can resume.
    StreamLogs { body: LogsRequest } -> Lines<LogEvent> = post("/v1/logs/stream", Read), on Visible;
    /// Measures the resource use of the running replicas.
    GetStats { query: StatsQuery } -> Json<StatsView> = get("/v1/stats", Read), on Visible;
    /// Shows the use of the nodes, of the services or of the routes, for up to 14 days.
    GetUsage { query: UsageQuery } -> Json<UsageView> = get("/v1/usage", Read), on Visible;
    /// Explains why the actual state differs from the desired one.
    Why { query: WhyQuestion } -> Json<WhyView> = get("/v1/why", Read), on Visible;
    /// Lists or follows the changes in the cluster, with their causes.
    ListEvents { query: EventsQuery } -> JsonOrLines<EventPage, EventPage>
        = get("/v1/events", Read), on Visible;
    /// Lists audit events, oldest first.
    ListAudit { query: AuditQuery } -> JsonOrLines<Vec<AuditEvent>, AuditEvent>
        = get("/v1/audit", Read), on Visible;

    // Runs and schedules

    /// Lists the retained runs, oldest first.
    ListRuns { query: RunsQuery } -> Json<Vec<RunView>> = get("/v1/runs", Read), on Visible;
    /// Shows a run.
    GetRun { path: id } -> Json<RunView> = get("/v1/runs/{id}", Read), on Visible;
    /// Starts a one-off run of a service.
    StartRun { path: name, body: RunRequest } -> Json<RunView>
        = post("/v1/deployments/{name}/runs", Operate).slow(), on Deployment(name);
    /// Stops a run, or gives up one whose node is lost.
    CancelRun { path: id } -> Json<RunView> = post("/v1/runs/{id}/cancel", Operate), on Target(id);
    /// Lists the schedules.
    ListSchedules { query: RunsQuery } -> Json<Vec<ScheduleView>>
        = get("/v1/schedules", Read), on Visible;
    /// Starts a run of one schedule now.
    RunSchedule { path: name, body: ScheduleRequest } -> Json<RunView>
        = post("/v1/deployments/{name}/schedules/run", Operate), on Deployment(name);
    /// Pauses schedules. Their runs go on.
    PauseSchedules { path: name, body: ScheduleRequest } -> Json<Vec<ScheduleView>>
        = post("/v1/deployments/{name}/schedules/pause", Operate), on Deployment(name);
    /// Resumes schedules from their next time.
    ResumeSchedules { path: name, body: ScheduleRequest } -> Json<Vec<ScheduleView>>
        = post("/v1/deployments/{name}/schedules/resume", Operate), on Deployment(name);

    // Follows

    /// Lists the follows.
    ListFollows {} -> Json<Vec<FollowView>> = get("/v1/follows", Read), on Visible;
    /// Checks a follow and reaches its branch, without adding it. The deployment need not exist.
    PlanFollow { path: name, body: FollowRequest } -> Json<BranchView>
        = post("/v1/deployments/{name}/follow/plan", Admin).slow();
    /// Makes a deployment follow a git branch. The follow is held until the head equals what runs.
    AddFollow { path: name, body: FollowRequest } -> Json<BranchView>
        = post("/v1/deployments/{name}/follow", Admin).slow();
    /// Ends the following of a branch. The deployment runs on.
    RemoveFollow { path: name } -> Json<RemovedView>
        = delete("/v1/deployments/{name}/follow", Admin);
    /// Pauses the follows of a deployment.
    PauseFollow { path: name } -> Json<Vec<FollowView>>
        = post("/v1/deployments/{name}/follow/pause", Operate), on Deployment(name);
    /// Resumes the follows of a deployment, and has the head applied, also a commit that has failed.
    ResumeFollow { path: name } -> Json<Vec<FollowView>>
        = post("/v1/deployments/{name}/follow/resume", Operate), on Deployment(name);
    /// Lets the newest commit or image pass the obstacle that its follow shows.
    ApproveFollow { path: name, body: ApproveRequest } -> Json<Vec<FollowView>>
        = post("/v1/deployments/{name}/follow/approve", Operate), on Deployment(name);

    // Sessions with containers

    /// Runs a command in a container, or beside it.
    Exec { query: SessionQuery, body: ExecRequest } -> Session
        = session("/v1/exec").slow(), on Target(query.target);
    /// Connects to the streams of a run that waits for its client, and so starts it.
    AttachRun { query: AttachQuery, body: AttachRequest } -> Session
        = session("/v1/attach"), on Target(query.run);
    /// Copies files into or out of a container, as a tar archive.
    CopyFiles { query: SessionQuery, body: CopyRequest } -> Session
        = session("/v1/copy").slow(), on Target(query.target);
    /// Carries TCP connections to the ports of a container.
    ForwardPorts { query: SessionQuery, body: ForwardRequest } -> Session
        = session("/v1/port-forward"), on Target(query.target);

    // Nodes

    /// Lists the nodes.
    ListNodes {} -> Json<NodesView> = get("/v1/nodes", Read), on Visible;
    /// Measures what takes the space of a node's disks, for up to 12 seconds.
    GetDisk { path: name } -> Json<DiskView> = get("/v1/nodes/{name}/disk", Read), on Visible;
    /// Connects from the responding node to the API port and the peer port of a node.
    CheckPorts { path: name } -> Json<Vec<PortCheckView>> = get("/v1/nodes/{name}/ports", Admin);
    /// Creates a join token for one node.
    IssueJoinToken { body: JoinTokenRequest } -> Json<JoinTokenView>
        = post("/v1/nodes/join-tokens", Admin);
    /// Starts removing a node.
    RemoveNode { path: name, body: RemoveNodeRequest } -> Json<RemovedNodeView>
        = post("/v1/nodes/{name}/remove", Admin).accepted();
    /// Previews the removal of a node.
    PlanNodeRemoval { path: name, query: RemoveNodeRequest } -> Json<RemovedNodeView>
        = get("/v1/nodes/{name}/remove/plan", Admin).preview();
    /// Stops placing new replicas on a node.
    CordonNode { path: name } -> Json<NodeView> = post("/v1/nodes/{name}/cordon", Admin);
    /// Allows new replicas on a node again, and ends a drain.
    UncordonNode { path: name } -> Json<NodeView> = post("/v1/nodes/{name}/uncordon", Admin);
    /// Previews a drain: checks it, and with `with_data` measures the data and chooses its nodes.
    PlanDrain { path: name, body: DrainNodeRequest } -> Json<DrainPlanView>
        = post("/v1/nodes/{name}/drain/plan", Admin).preview();
    /// Starts moving the replicas off a node, and with `with_data` also its data.
    DrainNode { path: name, body: DrainNodeRequest } -> Json<NodeView>
        = post("/v1/nodes/{name}/drain", Admin).slow();
    /// Changes the labels of a node.
    LabelNode { path: name, body: LabelNodeRequest } -> Json<NodeView>
        = post("/v1/nodes/{name}/labels", Admin);

    // Tokens

    /// Shows the identity and the rights of the caller.
    Whoami {} -> Json<WhoamiView> = get("/v1/whoami", Authenticated);
    /// Shows the root certificate of the cluster.
    GetCa {} -> Json<CaView> = get("/v1/ca", Authenticated);
    /// Lists the tokens, without their secrets.
    ListTokens {} -> Json<Vec<TokenView>> = get("/v1/tokens", Admin);
    /// Creates a token. Its secret is in this reply only.
    IssueToken { body: TokenRequest } -> Json<IssuedTokenView> = post("/v1/tokens", Admin);
    /// Revokes a token, and ends its open streams.
    RevokeToken { path: name, query: RevokeQuery } -> Json<RevokedTokenView>
        = delete("/v1/tokens/{name}", Authenticated), on Token(name);

    // Volumes and networks

    /// Lists the named volumes and the nodes that hold them.
    ListVolumes {} -> Json<Vec<VolumeView>> = get("/v1/volumes", Read), on Visible;
    /// Starts removing a volume that nothing uses, or a retired or diverged copy of one.
    RemoveVolume { path: name, query: VolumeQuery } -> Json<RemovedVolumeView>
        = delete("/v1/volumes/{name}", Admin).accepted();
    /// Passes a volume of a removed node to a node that has a copy.
    AdoptVolume { path: name, body: AdoptVolumeRequest } -> Json<VolumeView>
        = post("/v1/volumes/{name}/adopt", Admin);
    /// Lists the networks in use on each node.
    ListNetworks {} -> Json<Vec<NetworkView>> = get("/v1/networks", Read), on Visible;
    /// Lists the networks that every deployment may join.
    ListClusterNetworks {} -> Json<Vec<ClusterNetworkView>>
        = get("/v1/cluster/networks", Read), on Visible;
    /// Creates a network that every deployment may join.
    CreateClusterNetwork { body: ClusterNetwork } -> Json<ClusterNetworkView>
        = post("/v1/cluster/networks", Share);
    /// Removes such a network, if no deployment uses it.
    RemoveClusterNetwork { path: name } -> Json<RemovedView>
        = delete("/v1/cluster/networks/{name}", Share);

    // Backups of volumes

    /// Lists the backup targets, without their credentials.
    ListBackupTargets {} -> Json<Vec<TargetView>>
        = get("/v1/backup-targets", Documents), on Visible;
    /// Checks and stores a backup target. A password that it makes is in this reply only.
    AddBackupTarget { body: AddTargetRequest } -> Json<AddedTargetView>
        = post("/v1/backup-targets", Admin).slow();
    /// Removes a backup target that nothing uses. Its backups stay.
    RemoveBackupTarget { path: name } -> Json<RemovedView>
        = delete("/v1/backup-targets/{name}", Admin);
    /// Lists the data groups of a deployment.
    ListDataGroups { path: name } -> Json<DataGroupsView>
        = get("/v1/deployments/{name}/data-groups", Read), on Deployment(name);
    /// Starts a backup of a data group.
    BackUpVolumes { path: name, body: GroupRequest } -> Json<OperationView>
        = post("/v1/deployments/{name}/backups", Operate).accepted(), on Deployment(name);
    /// Lists the backups of a data group in a target. The deployment need not exist.
    ListVolumeBackups { path: name, query: BackupsQuery } -> Json<VolumeBackupsView>
        = get("/v1/deployments/{name}/backups", Documents).slow(), on Deployment(name);
    /// Lists the times to which a service's data can be restored, and says what a restore to one
    /// time would bring back.
    GetRecoveryPoints { path: name, query: RecoveryPointsQuery } -> Json<RecoveryPointsView>
        = get("/v1/deployments/{name}/recovery-points", Read).slow(), on Deployment(name);
    /// Reads all data of a group's backups, and lists them with the damage found.
    CheckVolumeBackups { path: name, body: BackupsQuery } -> Json<VolumeBackupsView>
        = post("/v1/deployments/{name}/backups/check", Operate).slow(), on Deployment(name);
    /// Returns a backup of a data group as a tar, or its dump. The deployment need not exist.
    ExportVolumeBackup { path: name, query: ExportQuery } -> Download<ExportView>
        = get("/v1/deployments/{name}/backups/export", Documents)
            .slow()
            .media_type("application/octet-stream"),
        on Deployment(name);
    /// Ends the backup of a data group that is in progress.
    CancelVolumeBackup { path: name, body: GroupRequest } -> Json<OperationView>
        = post("/v1/deployments/{name}/backups/cancel", Operate), on Deployment(name);
    /// Accepts that the backups of a data group have shrunk, so that old ones are forgotten again.
    AcknowledgeBackups { path: name, body: GroupRequest } -> Json<AcknowledgedView>
        = post("/v1/deployments/{name}/backups/acknowledge", Operate), on Deployment(name);
    /// Previews a restore.
    PlanRestore { path: name, body: RestoreRequest } -> Json<RestorePlanView>
        = post("/v1/deployments/{name}/restores/plan", Documents).preview(), on Deployment(name);
    /// Starts replacing the data of a group by a backup. The replaced copy stays.
    RestoreVolumes { path: name, body: RestoreRequest } -> Json<OperationView>
        = post("/v1/deployments/{name}/restores", Operate).slow().accepted(), on Deployment(name);
    /// Previews a promotion.
    PlanPromotion { path: name, body: PromoteRequest } -> Json<PromotionPlanView>
        = post("/v1/deployments/{name}/promotions/plan", Documents).preview(), on Deployment(name);
    /// Starts replacing the data of a group by its standby or another copy. The replaced copy stays.
    /// Without a copy, and with the primary up, it starts a move to the node of the standby.
    Promote { path: name, body: PromoteRequest } -> Json<OperationView>
        = post("/v1/deployments/{name}/promotions", Operate).slow().accepted(), on Deployment(name);
    /// Previews a move: checks it, and measures the data.
    PlanMove { path: name, body: MoveRequest } -> Json<MovePlanView>
        = post("/v1/deployments/{name}/moves/plan", Documents).preview(), on Deployment(name);
    /// Previews several moves, and fails unless the nodes have room for all of them together.
    PlanMoves { path: name, body: MovesRequest } -> Json<Vec<MovePlanView>>
        = post("/v1/deployments/{name}/moves/plans", Documents).preview(), on Deployment(name);
    /// Starts moving the services that share data to another node, with that data. Returns the move
    /// in progress if there is one, and an ended one with the id 0 if the data is on that node.
    MoveService { path: name, body: MoveRequest } -> Json<OperationView>
        = post("/v1/deployments/{name}/moves", Operate).slow().accepted(), on Deployment(name);
    /// Ends a move that has not switched. The services go on, or start again, on their old node.
    CancelMove { path: name, body: GroupRequest } -> Json<OperationView>
        = post("/v1/deployments/{name}/moves/cancel", Operate), on Deployment(name);
    /// Ends a restore or promotion that has not switched, and lets the services start with the data
    /// they have.
    CancelRestore { path: name, body: GroupRequest } -> Json<OperationView>
        = post("/v1/deployments/{name}/restores/cancel", Operate), on Deployment(name);
    /// Shows a backup or restore of a data group that is in progress, or has recently ended.
    GetOperation { path: id } -> Json<OperationView> = get("/v1/operations/{id}", Read), on Visible;

    // Ingress

    /// Lists the routes.
    ListRoutes { query: RoutesQuery } -> Json<Vec<RouteRow>> = get("/v1/routes", Read), on Visible;
    /// Shows the routes of a domain, with their replicas.
    GetRoute { path: domain } -> Json<RouteView> = get("/v1/routes/{domain}", Read), on Visible;
    /// Lists the certificates by domain.
    ListCertificates {} -> Json<Vec<CertificateView>> = get("/v1/certificates", Read), on Visible;
    /// Shows the certificate of a domain.
    GetCertificate { path: domain } -> Json<CertificateView>
        = get("/v1/certificates/{domain}", Read), on Visible;

    // Uploads, images and registries

    /// Stores the body as one chunk of an upload.
    AddChunk { body: Chunk } -> Json<ContentView>
        = post("/v1/content/chunks", Documents), on Upload;
    /// Stores several chunks of uploads, and returns their ids.
    AddChunks { body: Chunks } -> Json<Vec<ContentId>>
        = post("/v1/content/batches", Documents).slow(), on Upload;
    /// Returns those of some chunks that the caller has to upload.
    FindMissingChunks { body: ContentRequest } -> Json<Vec<ContentId>>
        = post("/v1/content/missing", Documents).slow(), on Upload;
    /// Completes an upload from its chunks.
    AddContent { body: ContentRequest } -> Json<ContentView>
        = post("/v1/content", Documents).slow(), on Upload;
    /// Lists the images that the cluster stores.
    ListImages {} -> Json<Vec<ImageView>> = get("/v1/images", Read).slow(), on Visible;
    /// Stores an image of the node's engine, or those of an uploaded archive.
    PushImage { body: PushRequest } -> Json<Vec<ImageView>> = post("/v1/images", Share).slow();
    /// Removes the stored images that no retained revision uses.
    PruneImages { body: PruneRequest } -> Json<PrunedView> = post("/v1/images/prune", Admin).slow();
    /// Removes a name, and its image if nothing else needs that.
    RemoveImage { path: name } -> Json<PrunedView> = delete("/v1/images/{name}", Admin).slow();
    /// Lists the credentials for registries, without their secrets.
    ListCredentials {} -> Json<Vec<CredentialView>> = get("/v1/registries", Admin);
    /// Stores a credential for all deployments.
    StoreCredential { query: LoginQuery, body: Login } -> Json<CredentialView>
        = post("/v1/registries", Admin).slow();
    /// Removes a credential.
    RemoveCredential { body: CredentialKey } -> Json<RemovedView>
        = post("/v1/registries/logout", Admin);

    // Secrets and configs

    /// Lists secrets, without their values.
    ListSecrets { query: ObjectQuery } -> Json<Vec<ObjectView>>
        = get("/v1/secrets", Read), on Visible;
    /// Shows a secret, without its value.
    GetSecret { path: name, query: ObjectQuery } -> Json<ObjectView>
        = get("/v1/secrets/{name}", Read), on Visible;
    /// Creates a secret from an upload.
    CreateSecret { path: name, query: ObjectQuery, body: ObjectRequest } -> Json<ObjectView>
        = post("/v1/secrets/{name}", Operate), on Object(query.deployment);
    /// Gives a secret a new value from an upload.
    RotateSecret { path: name, query: ObjectQuery, body: ObjectRequest } -> Json<ObjectView>
        = post("/v1/secrets/{name}/rotate", Operate), on Object(query.deployment);
    /// Removes a secret.
    RemoveSecret { path: name, query: ObjectQuery } -> Json<RemovedView>
        = delete("/v1/secrets/{name}", Operate), on Object(query.deployment);
    /// Lists configs, without their values.
    ListConfigs { query: ObjectQuery } -> Json<Vec<ObjectView>>
        = get("/v1/configs", Read), on Visible;
    /// Shows a config, without its value.
    GetConfig { path: name, query: ObjectQuery } -> Json<ObjectView>
        = get("/v1/configs/{name}", Read), on Visible;
    /// Returns the value of a config.
    GetConfigValue { path: name, query: ObjectQuery } -> Raw
        = get("/v1/configs/{name}/value", Documents).media_type("application/octet-stream"),
        on Object(query.deployment);
    /// Creates a config from an upload.
    CreateConfig { path: name, query: ObjectQuery, body: ObjectRequest } -> Json<ObjectView>
        = post("/v1/configs/{name}", Operate), on Object(query.deployment);
    /// Gives a config a new value from an upload.
    RotateConfig { path: name, query: ObjectQuery, body: ObjectRequest } -> Json<ObjectView>
        = post("/v1/configs/{name}/rotate", Operate), on Object(query.deployment);
    /// Removes a config.
    RemoveConfig { path: name, query: ObjectQuery } -> Json<RemovedView>
        = delete("/v1/configs/{name}", Operate), on Object(query.deployment);
}
