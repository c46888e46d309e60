//! The queries about followed branches and image tags.

pub(crate) mod updates;
