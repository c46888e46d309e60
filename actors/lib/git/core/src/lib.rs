//! The parts of the git client that need no I/O.
//!
//! ```text
//! url, branch   the user's names of a repository and of a branch
//! redirect      the redirects that are followed
//! exchange      the protocol, in versions 2 and 0
//! capabilities  what a server offers, and the requests that fit it
//! faults        the reasons for which a repository is unavailable
//! limits        the largest commit
//! ```

#![forbid(unsafe_code)]

mod branch;
mod capabilities;
mod exchange;
mod faults;
mod limits;
mod redirect;
mod url;

pub use branch::check_branch;
pub use exchange::{Exchange, Goal, Step};
pub use faults::{Reason, printable};
pub use limits::Limits;
pub use redirect::{DISCOVERY, redirected};
pub use url::{Scheme, Url};
