//! The bodies of the API that cores and drivers also build or read.
//!
//! All others are in `jaco_endpoints::view`, which states the rules of compatibility for both. Put a
//! new body there if possible, because an edit here compiles the whole product again.

mod deploy;
mod follow;
mod image;
mod node;
mod open_enum;
mod problem;
mod recovery;
mod resource;
mod route;
mod run;
mod volume_backup;
mod why;

pub use deploy::{
    ChangeView, DATA_CHANGE, OverrideView, PlanView, PlannedPromotion, ReplacementOrder,
    ReplicaAction, UnplacedView, WaitFor, Warning, is_data_change,
};
pub use follow::{
    FollowPoll, FollowPolls, FollowState, FollowValues, FollowView, GitFollowView, GitLogin,
    LastPolls, TagChecks,
};
pub use image::{EngineImage, Login};
pub use node::{SettingView, SettingsView};
pub use problem::{Problem, ProblemKind};
pub use recovery::{RecoverRequest, RecoveryView, SurvivorView};
pub use resource::{PathKind, ProjectFiles, VolumeChoice};
pub use route::{RouteAction, RouteChange};
pub use run::{RunState, RunTrigger, RunView, ScheduleView};
pub use volume_backup::{AddTargetRequest, TargetLogin};
pub use why::{SubjectKind, WhyQuestion, WhyStep, WhyView};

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
