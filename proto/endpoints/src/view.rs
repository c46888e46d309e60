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

mod certificate;
mod deploy;
mod image;
mod node;
mod overview;
mod recovery;
mod resource;
mod run;
mod status;
mod token;
mod volume_backup;

pub use certificate::CertificateView;
pub use deploy::{
    AppliedView, ApplyRequest, DeletedView, DiffFile, DiffView, DocumentsRequest, PlanRequest,
    Progress, ResolveImage, RestartRequest, RestartedView, RestoredReason, RevisionView,
    RollbackRequest, RollbackView, ScaleRequest, ScaledService, ScaledView, ServiceProgress,
    SwitchRequest, SwitchedView,
};
pub use image::{CredentialView, ImageView, PruneRequest, PrunedView, PushRequest};
pub use node::{
    CapacityView, ChangeSettingsRequest, ChildView, ClusterView, DefectView, DrainNodeRequest,
    FeatureView, InitRequest, InitView, JoinRequest, JoinTokenRequest, JoinTokenView, JoinView,
    LabelNodeRequest, MeshNodeView, NodeView, NodesView, PortCheckView, QuorumView, RaisedView,
    RemoveNodeRequest, RemovedNodeView, VersionView,
};
pub use overview::{
    OverviewDeployment, OverviewGroup, OverviewNode, OverviewReplica, OverviewService, OverviewView,
};
pub use recovery::{
    BackupImages, BackupRequest, BackupRow, BackupView, ResumedView, UploadBackupRequest,
    UploadedBackupView,
};
pub use resource::{
    ClusterNetworkView, ContentRequest, ContentView, MountedFileView, ObjectRequest, ObjectView,
    RemovedView, ResetKeysRequest, ResetKeysView, WrittenFileRow,
};
pub use run::{RunRequest, ScheduleRequest};
pub use status::{
    AdoptVolumeRequest, DependencyView, DeploymentRow, DeploymentSummary, DeploymentView, LogItem,
    LogLine, NetworkView, PlacementView, RemovedVolumeView, ReplicaDetail, ReplicaRow, RolloutView,
    RouteEntry, RouteRow, RouteView, ServiceSummary, StatusView, TransitionView, UpstreamRow,
    VolumeView,
};
pub use token::{CaView, IssuedTokenView, RevokedTokenView, TokenRequest, TokenView, WhoamiView};
pub use volume_backup::{
    AcknowledgedView, AddedTargetView, ExportView, ForgottenView, GroupRequest, OperationView,
    PromoteRequest, PromotionPlanView, RestartPlanView, RestorePlanView, RestoreRequest,
    TargetView, VolumeBackupView, VolumeBackupsView,
};

// The bodies that cores and drivers also build or read.
pub use jaco_model::view::*;
