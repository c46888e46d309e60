//! Integration tests that load and compile whole manifests.

#![expect(clippy::unwrap_used, reason = "helpers of tests fail by panicking")]

mod backups;
mod builds;
mod compose;
mod edge_cases;
mod followed_images;
mod golden;
mod jobs;
mod local_backups;
mod mounts;
mod mutations;
mod notices;
mod placement;
mod project_data;
mod project_paths;
mod safe_defaults;
mod saved_files;
mod shared_paths;
mod standbys;
mod support;
mod templates;
