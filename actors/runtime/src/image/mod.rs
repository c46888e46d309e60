//! Images: resolving references, pulling, loading and exporting.

mod fault;
mod layer_check;
mod local;
mod login;
mod pull;
mod resolve;

pub use layer_check::check_layers;
pub use local::Archive;
pub use pull::{ImageSources, PullProgress, PullTable, WantedImage};
pub use resolve::{Lookup, ResolvedImage, pin_of};
