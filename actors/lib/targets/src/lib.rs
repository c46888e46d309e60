//! The files of a backup target: a directory, S3 or SFTP.
//!
//! ```text
//! location             the URL of a target
//! store                the operations that all kinds have, and the rules for paths
//! directory, s3, sftp  the three kinds
//! trouble              their failures
//! retry                the repeats of a request, and the patience of its caller
//! owner, probe         the cluster that may write, the password, and the test of a new target
//! append_only          the mark of a target in which nothing is forgotten
//! ```
//!
//! A file has the same path in the target as in a request, so `restic` opens the repositories.

#![forbid(unsafe_code)]

mod append_only;
mod directory;
mod location;
mod owner;
mod probe;
mod retry;
mod s3;
mod sftp;
mod store;
mod trouble;

pub use append_only::{is_append_only, set_append_only};
pub use directory::Directory;
pub use jaco_model::view::TargetLogin as Login;
pub use location::{Location, S3Location, SftpLocation};
pub use owner::{Owner, Secrets, check_owner, claim, guard_removals, is_generated, owner_of};
pub use probe::probe;
pub use retry::Patience;
pub use store::{Store, Targets, below, connect};
