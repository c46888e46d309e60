//! Fetches the newest commit of a branch, and unpacks it. Neither needs the `git` program.
//!
//! ```text
//! remote      in the daemon: asks for the head, and streams its pack to a file
//! http, ssh   the two ways to a server
//! checkout    in the agent: writes the files of a commit
//! listing     the checked entries of its trees
//! objects     the objects of a pack by their ids
//! pack        the entries of a pack
//! ```
//!
//! The daemon never looks into a pack, because whoever can push chooses its content.

#![forbid(unsafe_code)]

mod checkout;
mod faults;
mod http;
mod listing;
mod objects;
mod pack;
mod remote;
mod ssh;

pub use checkout::{Checkout, unpack};
pub use jaco_git_core::{Limits, Scheme, Url, check_branch};
pub use remote::{Head, Remote};
