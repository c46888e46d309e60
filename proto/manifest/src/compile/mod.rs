//! Compiles resolved YAML trees into a deployment spec.
//!
//! `pipeline.rs` runs three phases:
//!
//! 1. Decode: check each map against its schema and build drafts that keep source locations. Errors
//!    are collected and do not stop decoding.
//! 2. Resolve: apply precedence and defaults.
//! 3. Cross-check services, routes and ports.
//!
//! `decode/` has the tools for this, and each other folder the fields of one topic.
//!
//! Client and server run the same code, so offline validation agrees with the server. The file
//! system is accessed only through [`Input::path_kind`] and [`Input::real_path`].

mod access;
mod cluster;
#[cfg(test)]
mod compose_fields_doc;
mod data;
pub(crate) mod decode;
mod deploy;
mod follow_image;
#[cfg(test)]
mod interface_test;
mod jobs;
mod pipeline;
mod top_level;
mod traffic;

pub use access::admission::{ALLOW_LABEL, DEFAULT_BIND_PATHS, gated_fields};
pub use cluster::ClusterContext;
pub use data::host_data::HostData;
pub use data::project_paths::volume_key;
pub use decode::context::Field;
pub use decode::schema::Treatment;
pub use decode::units::{Split, duration as parse_duration, split_command};
pub use deploy::build::Build;
pub use deploy::build_plan::{BuildStep, plan_builds};
pub use deploy::secrets_configs::ObjectSource;
pub use jaco_model::view::PathKind;
pub use jobs::schedule::six_fields_notice;
pub use pipeline::compile;
pub use traffic::route_labels::{DefaultPort, ImagePort, check_removed_proxy};

use crate::node::{Node, Position};
use crate::{Problem, Problems};
use jaco_model::ServiceName;
use jaco_model::spec::{DeploymentSpec, SecretText};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// A search for uploaded content by its name.
type ContentLookup<'a> = dyn Fn(&str) -> Option<jaco_model::ContentId> + 'a;

/// The input of [`compile()`].
#[derive(Clone)]
pub struct Input<'a> {
    /// The compose document after merge and interpolation.
    pub compose: &'a Node,
    /// jaco.yaml after interpolation.
    pub overlay: Option<&'a Node>,
    /// File names, indexed by the file id of a position.
    pub files: Vec<String>,
    /// `--name`.
    pub name: Option<&'a str>,
    pub cluster: ClusterContext<'a>,
    /// Returns the kind of file at a path relative to the compose file. `None` if the client sent
    /// no file information.
    pub path_kind: Option<&'a dyn Fn(&str) -> PathKind>,
    /// Returns the absolute path on the client, without symbolic links, of a path that is absolute
    /// or relative to the compose file.
    pub real_path: Option<&'a dyn Fn(&str) -> String>,
    /// Returns the uploaded content of a name such as `config start`, if its file is executable.
    pub executable: Option<&'a ContentLookup<'a>>,
    /// Services that are disabled by their profiles.
    pub disabled: BTreeSet<String>,
    /// `admission.bind_paths` of the cluster.
    pub bind_paths: Vec<String>,
    /// `admission.require_label` of the cluster.
    pub requires_label: bool,
    /// Content of the secrets that routes refer to, if already read; see
    /// [`Outcome::needed_secrets`].
    pub secrets: BTreeMap<String, SecretText>,
    /// Content of the configs that routes refer to, if already read; see
    /// [`Outcome::needed_configs`].
    pub configs: BTreeMap<String, String>,
}

impl<'a> Input<'a> {
    /// Creates an input without an overlay and with default cluster settings.
    pub fn new(compose: &'a Node, files: Vec<String>) -> Input<'a> {
        Input {
            compose,
            overlay: None,
            files,
            name: None,
            path_kind: None,
            real_path: None,
            executable: None,
            cluster: ClusterContext::default(),
            disabled: BTreeSet::new(),
            bind_paths: DEFAULT_BIND_PATHS.map(str::to_owned).to_vec(),
            requires_label: false,
            secrets: BTreeMap::new(),
            configs: BTreeMap::new(),
        }
    }
}

impl fmt::Debug for Input<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Input")
            .field("files", &self.files)
            .field("name", &self.name)
            .field("disabled", &self.disabled)
            .finish_non_exhaustive()
    }
}

/// The result of [`compile()`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// `None` if there is any error.
    pub spec: Option<DeploymentSpec>,
    /// Errors and warnings.
    pub problems: Problems,
    /// Informational messages for the user.
    pub notices: Vec<String>,
    /// Domain, path and reason for each route translated from labels that the original proxy's
    /// own configuration may have restricted.
    pub unconfirmed_routes: Vec<[String; 3]>,
    /// The routes from labels whose port depends on the image.
    pub image_ports: Vec<ImagePort>,
    /// The host paths that are mounted for writing under the name of a file, but may be directories.
    pub doubtful_sources: BTreeSet<String>,
    /// The keys of the volumes that have neither `shared` nor `per_replica` in the file.
    pub unspecified_volumes: BTreeSet<String>,
    /// The treatment of each field, in source order.
    pub fields: Vec<Field>,
    /// Uses of features that are valid but not implemented: `validate` accepts them and `apply`
    /// rejects them.
    pub unimplemented: Vec<Problem>,
    /// Secrets that routes refer to and that only the client can read.
    pub needed_secrets: BTreeMap<String, ObjectSource>,
    /// Configs that routes refer to and that only the client can read.
    pub needed_configs: BTreeMap<String, ObjectSource>,
    /// Gated fields, for each service that has any.
    pub privileged: BTreeMap<ServiceName, Vec<String>>,
    /// Mounted content that the client must upload, by source name.
    pub uploads: BTreeMap<String, Upload>,
    /// Build parameters of the services that have `build`.
    pub builds: BTreeMap<ServiceName, Build>,
}

/// Content that the client sends before an apply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Upload {
    pub source: UploadSource,
    /// Position of the field that refers to the content.
    pub at: Position,
    /// Path of that field.
    pub field: String,
    /// True for a secret or config that a service mounts without `mode`.
    pub has_default_mode: bool,
}

/// The origin of an upload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UploadSource {
    /// A file or directory, relative to the compose file.
    Path(String),
    /// The value of a secret or config.
    Object(ObjectSource),
}

impl Upload {
    fn new(source: UploadSource, location: &decode::context::Location) -> Upload {
        Upload { source, at: location.at, field: location.path.clone(), has_default_mode: false }
    }
}
