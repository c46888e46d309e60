//! JSON bodies of API requests and responses, also printed by `-o json`.
//!
//! Compatibility rules:
//!
//! - Keys may be added but never renamed. A concept has the same key everywhere, and older keys
//!   remain as aliases.
//! - Optional keys are omitted when unset. Lists are never null.
//! - A new response key needs a default, because a daemon that has not been restarted since an
//!   update does not send it.
//! - A new request key must be omitted when unset, because such a daemon rejects it.
//! - A response key with a fixed set of words has an [`open_enum!`](jaco_model::open_enum). Words
//!   may be added but never renamed, and a client passes on those that it does not know.

mod address;
mod advice;
mod certificate;
mod cluster;
mod data_move;
mod deletion;
mod deploy;
mod deployment;
mod disk;
mod entry;
mod follow;
mod frequent_backups;
mod image;
mod local_backup;
mod log;
mod node;
mod node_condition;
mod operation;
mod overview;
mod problem_row;
mod proxy;
mod recovery;
mod recovery_points;
mod rekey;
mod replica;
mod resource;
mod route;
mod run;
mod standby;
mod status;
mod token;
mod visitors;
mod volume;
mod volume_backup;
mod work;

pub use address::AddressRow;
pub use advice::{Advice, AdviceResult, AdviceStep, AdviceTopic};
pub use certificate::{CaEnvironment, CertificateState, CertificateStep, CertificateView};
pub use cluster::{
    ChangeSettingsRequest, ChildView, ClusterView, FeatureView, InitRequest, InitView, JoinRequest,
    JoinTokenRequest, JoinTokenView, JoinView, QuorumView, RaisedView, SupervisorName, VersionView,
};
pub use data_move::{
    MovePlanView, MoveProgressView, MoveRequest, MoveView, MovedPartView, MovesRequest, OldCopyView,
};
pub use deletion::{DeletedView, DirectoryView};
pub use deploy::{
    AppliedView, ApplyRequest, DocumentsRequest, PlanRequest, PlannedProjectData, PreviewView,
    Progress, ResolveImage, RestartRequest, RestartedView, RestoredReason, RollbackPreviewView,
    RollbackRequest, RollbackView, RolloutFailure, ScaleRequest, ScaledService, ScaledView,
    ServiceProgress, SwitchRequest, SwitchedView,
};
pub use deployment::{
    DeploymentState, DeploymentSummary, DeploymentView, DiffFile, DiffView, PlacementPolicy,
    RevisionState, RevisionView, ServiceMode, ServiceSummary,
};
pub use disk::{DiskItem, DiskItemKind, DiskView, FileSystemView, FreeCommand};
pub use entry::{EntryPortsView, EntryState, EntryView, PlannedEntry};
pub use follow::{ApproveRequest, BranchView, FollowRequest};
pub use frequent_backups::{BackupRangeView, FrequentBackupsView};
pub use image::{CredentialView, ImageView, PruneRequest, PrunedView, PushRequest};
pub use local_backup::{
    DeployBackupState, DeployBackupView, LocalBackupsView, OmissionView, PlannedUndo, ReturningData,
};
pub use log::{LogItem, LogLine, OutputStream};
pub use node::{
    CapacityView, DefectView, DrainNodeRequest, DrainPlanView, LabelNodeRequest, MeshKind,
    MeshNodeView, MeshPath, NodeState, NodeView, NodesView, PortCheckView, RemoveNodeRequest,
    RemovedNodeView, Suffrage,
};
pub use node_condition::NodeCondition;
pub use operation::{DataUpgradeView, OperationKind, OperationPhase, OperationView};
pub use overview::{
    OverviewBackup, OverviewDeployment, OverviewGroup, OverviewNode, OverviewReplica,
    OverviewService, OverviewView,
};
pub use problem_row::{ProblemCode, ProblemRow};
pub use proxy::{ProxyView, RetiredProxyView, ServingProxyView};
pub use recovery::{
    BackupImages, BackupRequest, BackupRow, BackupView, ResumedView, UploadBackupRequest,
    UploadedBackupView,
};
pub use recovery_points::{RecoveryPointView, RecoveryPointsView};
pub use rekey::{
    RekeyMember, RekeyPlanView, RekeyProgress, RekeyRemoval, RekeyRequest, RekeyStep, RekeyView,
};
pub use replica::{
    CrashesView, DependencyCondition, DependencyView, PlacementView, ReplicaDetail, ReplicaRow,
    ReplicaState, TransitionView,
};
pub use resource::{
    ClusterNetworkView, ContentRequest, ContentView, MountedFileView, NetworkView, ObjectRequest,
    ObjectView, RemovedView, ResetKeysRequest, ResetKeysView, WrittenFileRow,
};
pub use route::{PathMatch, RouteEntry, RouteRow, RouteView, UpstreamRow};
pub use run::{RunRequest, ScheduleRequest};
pub use standby::{FailoverMode, StandbyState, StandbyView, SyncView};
pub use status::{ClosedPortRow, DeploymentRow, RolloutState, RolloutView, StatusView};
pub use token::{CaView, IssuedTokenView, RevokedTokenView, TokenRequest, TokenView, WhoamiView};
pub use visitors::VisitorsView;
pub use volume::{AdoptVolumeRequest, CopyRole, RemovedVolumeView, UnsavedFiles, VolumeView};
pub use volume_backup::{
    AcknowledgedView, AddedTargetView, CaptureMethod, DataGroupView, DataGroupsView, ExportView,
    ForgottenView, GroupRequest, LostPrimaryView, PromoteRequest, PromotionPlanView,
    RestartPlanView, RestorePlanView, RestoreRequest, TargetView, VolumeBackupView,
    VolumeBackupsView,
};
pub use work::{WorkKind, WorkOutcome, WorkView};

// The bodies that cores and drivers also build or read.
pub use jaco_model::view::*;
pub use jaco_views::*;
