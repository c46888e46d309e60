//! A node's side of sessions with its containers: commands, runs, copies and forwarded ports.
//!
//! The API of any node admits a session and relays its frames. Each session is one task here, which
//! is dropped when the client is lost.

#![forbid(unsafe_code)]

mod attach;
mod backup;
mod calls;
mod copy;
mod exec;
mod forward;
mod kept_copy;
mod list;
mod session;

pub use attach::Progress;
pub use backup::Extract;
pub use calls::{Work, open};
pub use jaco_runtime::CopyMount;
pub use kept_copy::{KeptCopy, open_copy};
pub use list::list;
pub use session::{ExplainStop, Sessions};
