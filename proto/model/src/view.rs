//! JSON shapes of the API: what answers and requests look like on the wire and with `-o json`.
//!
//! Keys are the compatibility surface: they are added, never renamed. Optional ones are left out
//! when unset; lists are never null. One thing has one name everywhere; where an older key says the
//! same it stays beside it. What is added to an answer has a default, because a daemon that was not
//! restarted after an update does not send it, and what is added to a request is left out when
//! unset, because that daemon refuses it.

mod certificate;
mod deploy;
mod image;
mod look;
mod node;
mod resource;
mod why;

pub use certificate::CertificateView;
pub use deploy::{
    AppliedView, ApplyRequest, ChangeView, DeletedView, DiffFile, DiffView, DocumentsRequest,
    PlanRequest, PlanView, Progress, ResolveImage, RestartRequest, RestartedView, RestoredReason,
    RevisionView, RollbackRequest, RollbackView, ScaleRequest, ScaledService, ScaledView,
    ServiceProgress, UnplacedView, WaitFor, Warning,
};
pub use image::{
    CredentialView, EngineImage, ImageView, Login, PruneRequest, PrunedView, PushRequest,
};
pub use look::{
    DependencyView, DeploymentRow, DeploymentSummary, DeploymentView, LogLine, NetworkView,
    PlacementView, RemovedVolumeView, ReplicaDetail, ReplicaRow, RolloutView, RouteEntry, RouteRow,
    RouteView, ServiceSummary, StatusView, TransitionView, UpstreamRow, VolumeView,
};
pub use node::{
    CapacityView, ChangeSettingsRequest, ClusterView, DrainNodeRequest, FeatureView, InitRequest,
    InitView, JoinRequest, JoinTokenRequest, JoinTokenView, JoinView, LabelNodeRequest,
    MeshNodeView, NodeView, NodesView, QuorumView, RaisedView, RemoveNodeRequest, RemovedNodeView,
    SettingView, SettingsView, VersionView,
};
pub use resource::{
    ClusterNetworkView, ContentRequest, ContentView, ObjectRequest, ObjectView, PathKind,
    ProjectFiles, RemovedView, VolumeChoice,
};
pub use why::{WhyQuestion, WhyStep, WhyView};

use crate::Fault;
use serde::{Deserialize, Serialize};

/// The body of every failed call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErrorBody {
    /// The fault; the first by position when there are several.
    pub error: Fault,
    /// All faults of a manifest, at most 50.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub errors: Vec<Fault>,
}
