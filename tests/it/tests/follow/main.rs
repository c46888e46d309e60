//! Labs of followed branches and tags.

mod branches;
mod image_updates;
