//! The bodies of the API that reports, cores and drivers also build or read.
//!
//! The few that the state or a library needs are in [`jaco_model::view`]. All others are in
//! `jaco_endpoints::view`, which states the rules of compatibility. Put a new body there if
//! possible, because fewer crates are compiled again after an edit.

#![forbid(unsafe_code)]

mod deploy;
mod error;
mod follow;
mod recovery;
mod resource;
mod route;
mod run;
mod survival;
mod volume_backup;
mod why;

pub use deploy::{
    ChangeView, Exemption, OverrideView, PlanView, PlannedPromotion, ReplacementOrder,
    ReplicaAction, UnplacedView, WaitFor, Warning, is_data_change,
};
pub use error::ErrorBody;
pub use follow::{FollowPoll, FollowPolls, FollowValues, LastPolls, TagChecks};
pub use recovery::{RecoverRequest, RecoveryView, SurvivorView};
pub use resource::{ProjectFiles, VolumeChoice};
pub use route::{RouteAction, RouteChange};
pub use run::{RunState, RunTrigger, RunView, ScheduleView};
pub use survival::SurvivalView;
pub use volume_backup::AddTargetRequest;
pub use why::{SubjectKind, WhyQuestion, WhyStep, WhyView};
