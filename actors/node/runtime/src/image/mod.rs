//! Images: resolving references, pulling, loading and exporting.

mod compare;
mod fault;
mod known_layers;
mod layer_check;
mod local;
mod login;
mod partial_load;
mod pull;
mod resolve;
mod trim;

pub use layer_check::{check_archive, check_layers};
pub use local::{Archive, ArchiveReader};
pub(crate) use partial_load::ImageFacts;
pub use pull::{ImageSources, ImageUser, PullProgress, PullTable, WantedImage};
pub use resolve::{Lookup, ResolvedImage, pin_of};
