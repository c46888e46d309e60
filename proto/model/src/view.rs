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
mod why;

pub use certificate::CertificateView;
pub use deploy::{
    AppliedView, ApplyRequest, ChangeView, DeletedView, DiffFile, DiffView, DocumentsRequest,
    OverrideView, PlanRequest, PlanView, Progress, ResolveImage, RestartRequest, RestartedView,
    RestoredReason, RevisionView, RollbackRequest, RollbackView, ScaleRequest, ScaledService,
    ScaledView, ServiceProgress, SwitchRequest, SwitchedView, UnplacedView, WaitFor, Warning,
};
pub use image::{
    CredentialView, EngineImage, ImageView, Login, PruneRequest, PrunedView, PushRequest,
};
pub use node::{
    CapacityView, ChangeSettingsRequest, ChildView, ClusterView, DefectView, DrainNodeRequest,
    FeatureView, InitRequest, InitView, JoinRequest, JoinTokenRequest, JoinTokenView, JoinView,
    LabelNodeRequest, MeshNodeView, NodeView, NodesView, PortCheckView, QuorumView, RaisedView,
    RemoveNodeRequest, RemovedNodeView, SettingView, SettingsView, VersionView,
};
pub use overview::{
    OverviewDeployment, OverviewGroup, OverviewNode, OverviewReplica, OverviewService,
    OverviewView, Problem, ProblemKind,
};
pub use recovery::{
    BackupImages, BackupRequest, BackupRow, BackupView, RecoverRequest, RecoveryView, ResumedView,
    SurvivorView, UploadBackupRequest, UploadedBackupView,
};
pub use resource::{
    ClusterNetworkView, ContentRequest, ContentView, MountedFileView, ObjectRequest, ObjectView,
    PathKind, ProjectFiles, RemovedView, ResetKeysRequest, ResetKeysView, VolumeChoice,
    WrittenFileRow,
};
pub use run::{RunRequest, RunView, ScheduleRequest, ScheduleView};
pub use status::{
    AdoptVolumeRequest, DependencyView, DeploymentRow, DeploymentSummary, DeploymentView, LogItem,
    LogLine, NetworkView, PlacementView, RemovedVolumeView, ReplicaDetail, ReplicaRow, RolloutView,
    RouteChange, RouteEntry, RouteRow, RouteView, ServiceSummary, StatusView, TransitionView,
    UpstreamRow, VolumeView,
};
pub use token::{CaView, IssuedTokenView, RevokedTokenView, TokenRequest, TokenView, WhoamiView};
pub use volume_backup::{
    AcknowledgedView, AddTargetRequest, AddedTargetView, ExportView, ForgottenView, GroupRequest,
    OperationView, PromoteRequest, PromotionPlanView, RestartPlanView, RestorePlanView,
    RestoreRequest, TargetLogin, TargetView, VolumeBackupView, VolumeBackupsView,
};
pub use why::{WhyQuestion, WhyStep, WhyView};

use crate::Fault;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The body of every error response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ErrorBody {
    /// The error; the first by position if there are several.
    pub error: Fault,
    /// All errors of a manifest, at most 50.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub errors: Vec<Fault>,
}
