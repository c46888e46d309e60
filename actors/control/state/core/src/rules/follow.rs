//! The rules for followed branches and image tags.

pub(crate) mod conditions;
pub(crate) mod image_follow;
pub(crate) mod image_follow_view;
pub(crate) mod rolled_back_images;
pub(crate) mod update_backups;
