//! The parts of the API's bodies that the state, the Docker driver or a library needs.
//!
//! All others are in `jaco_views` and in `jaco_endpoints::view`, which states the rules of
//! compatibility. Put a new body there if possible, because an edit here compiles the whole product
//! again.

mod follow;
mod image;
mod node;
mod open_enum;
mod problem;
mod resource;
mod volume_backup;

pub use follow::{FollowState, FollowView, GitFollowView, GitLogin};
pub use image::{EngineImage, Login};
pub use node::{SettingView, SettingsView};
pub use problem::{Problem, ProblemKind};
pub use resource::PathKind;
pub use volume_backup::TargetLogin;
