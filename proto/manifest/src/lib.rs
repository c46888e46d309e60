//! Compiles compose files and jaco.yaml into deployment specs, with a position in every error.
//!
//! [`load()`] turns the files into trees of [`node::Node`] that record source positions.
//! [`compile()`] turns those trees into a `jaco_model::spec::DeploymentSpec` and reports the
//! treatment of each field. The crate does no I/O: the caller supplies a [`Files`].

#![forbid(unsafe_code)]

mod canonical;
mod compile;
mod emit;
#[cfg(test)]
#[path = "../../../tests/interface/mod.rs"]
mod interface;
mod load;
pub mod node;
mod problem;
mod redact;
mod yaml;

pub use canonical::{canonical, to_json};
pub use compile::{
    ALLOW_LABEL, Build, BuildStep, ClusterContext, DEFAULT_BIND_PATHS, DefaultPort, Field,
    HostData, ImagePort, Input, ObjectSource, Outcome, PathKind, Split, Treatment, Upload,
    UploadSource, check_removed_proxy, compile, gated_fields, parse_duration, plan_builds,
    six_fields_notice, split_command, volume_key,
};
pub use emit::emit;
pub use load::{
    DISABLED_KEY, Decryption, Decryptor, FileKind, Files, Identity, LoadOptions, Loaded, MemFiles,
    NameChoice, Variables, check_resolved, identify, load,
};
pub use problem::{Problem, Problems, Reason};
pub use redact::{
    DecryptedValues, PrivateValues, REDACTED, looks_secret, redact, redact_deployed,
    redact_secrets, without_passwords,
};
pub use yaml::{MAX_BYTES, MAX_DEPTH, MAX_NODES, parse_document, parse_document_of};
