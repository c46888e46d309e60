//! Images: resolving references, pulling, loading and exporting.

mod fault;
mod local;
mod login;
mod pull;
mod resolve;

pub use local::Archive;
pub use pull::{ImageSources, PullProgress, PullTable, WantedImage};
pub use resolve::{Lookup, ResolvedImage, pin_of};
