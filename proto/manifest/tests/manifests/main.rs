//! Integration tests that load and compile whole manifests.

#![expect(clippy::unwrap_used, reason = "helpers of tests fail by panicking")]

mod compose;
mod edge_cases;
mod golden;
mod jobs;
mod mutations;
mod project_paths;
mod shared_paths;
mod support;
mod templates;
