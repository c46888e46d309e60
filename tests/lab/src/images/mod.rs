//! Images that are built without a registry.

mod archive;
pub(crate) mod files;
pub(crate) mod tar;
