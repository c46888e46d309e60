//! Translates a container plan into the engine's create request: a pure function.
//!
//! A setting that an older engine does not support is omitted with a warning if the container works
//! without it. It is an error if omitting it would change what the container can access.

mod host;
mod mounts;
mod network;

use crate::engine::ApiVersion;
use bollard::models::{ContainerCreateBody, EndpointSettings, HealthConfig, Mount, MountType};
use jaco_model::Millis;
use jaco_model::spec::{ContainerSpec, Healthcheck, HealthcheckTest};
use jaco_runtime_core::{ContainerPlan, Label};
use std::collections::{BTreeMap, HashMap};

pub(crate) use host::with_restrictions;

/// The engine cannot create this container.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unsupported {
    /// A field needs a newer engine and may not be left out.
    #[error("{field} needs Docker API {needed} or later, this node's Docker has {api}")]
    Api {
        /// Compose field.
        field: &'static str,
        /// The API version that has it.
        needed: ApiVersion,
        /// The API version in use.
        api: ApiVersion,
    },
    /// The plan names a service that its spec does not have.
    #[error("service {0:?} is not in the deployment")]
    Service(String),
    /// The plan needs a container to share a namespace with, and names none.
    #[error("{0} needs a container to join, and there is none")]
    MissingNamespaceHost(&'static str),
}

/// The parts of an image's configuration that affect the create request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImageDefaults {
    /// The paths of its `VOLUME` lines.
    pub volumes: Vec<String>,
}

/// The engine requests that create one container.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateRequest {
    pub name: String,
    /// `os/arch[/variant]` of the image.
    pub platform: Option<String>,
    pub body: ContainerCreateBody,
    /// MAC address of the whole container, for API versions before 1.44; not part of `body`
    /// because the client library has dropped the field.
    pub mac_address: Option<String>,
    /// Networks to connect after the create, in order, on engines that accept only one in the
    /// request.
    pub connect: Vec<(String, EndpointSettings)>,
    /// Messages about settings that were omitted.
    pub warnings: Vec<String>,
    /// The names of the replica's anonymous volumes.
    pub anonymous_volumes: Vec<String>,
}

impl CreateRequest {
    /// Binds a file or directory that the daemon has written. With `relabels`, the engine gives it
    /// the SELinux label that all containers share.
    pub fn bind(&mut self, source: String, target: &str, read_only: bool, relabels: bool) {
        let host = self.body.host_config.get_or_insert_default();
        // Only the short form can relabel, and it cannot express a path with a colon.
        if relabels && !source.contains(':') && !target.contains(':') {
            let access = if read_only { "ro" } else { "rw" };
            return host
                .binds
                .get_or_insert_default()
                .push(format!("{source}:{target}:{access},z"));
        }
        let mount = Mount {
            typ: Some(MountType::BIND),
            source: Some(source),
            target: Some(target.to_owned()),
            read_only: Some(read_only),
            ..Mount::default()
        };
        host.mounts.get_or_insert_default().push(mount);
    }
}

/// The target API version and the warnings collected so far.
struct Translation {
    api: ApiVersion,
    warnings: Vec<String>,
}

impl Translation {
    /// Returns true if the engine supports API 1.`minor`. Otherwise adds a warning about `field`.
    fn supports(&mut self, minor: u16, field: &str) -> bool {
        let needed = ApiVersion::v1(minor);
        let known = self.api >= needed;
        if !known {
            let api = self.api;
            self.warnings.push(format!(
                "{field} needs Docker API {needed} or later and is left out; \
                 this node's Docker has {api}"
            ));
        }
        known
    }

    /// Fails unless the engine supports API 1.`minor`.
    fn require(&self, minor: u16, field: &'static str) -> Result<(), Unsupported> {
        let needed = ApiVersion::v1(minor);
        if self.api >= needed {
            return Ok(());
        }
        Err(Unsupported::Api { field, needed, api: self.api })
    }
}

/// Builds the create request of `plan` for engine API version `api`.
///
/// # Errors
/// Fails if the container would differ from the plan in a way that may be harmful.
pub fn create_request(
    plan: &ContainerPlan,
    api: ApiVersion,
    image: &ImageDefaults,
) -> Result<CreateRequest, Unsupported> {
    let service = plan.spec.services.get(&plan.service);
    let service = service.ok_or_else(|| Unsupported::Service(plan.service.to_string()))?;
    let spec = &service.container;
    let mut translation = Translation { api, warnings: Vec::new() };
    let network = network::network(&mut translation, plan, spec)?;
    let mut host_config = host::host_config(&mut translation, plan, spec, &network)?;
    let anonymous_volumes = mounts::name_anonymous(&mut host_config, plan, spec, image);
    let mut labels = hash_map(&plan.labels);
    if !anonymous_volumes.is_empty() {
        labels.extend([Label::AnonymousVolumes.entry(anonymous_volumes.join(","))]);
    }
    let name = plan.instance.to_string();
    let hostname = hostname(&mut translation, plan, spec);
    let body = ContainerCreateBody {
        domainname: hostname.as_ref().and(spec.domainname.clone()),
        hostname,
        user: spec.user.clone(),
        attach_stdin: Some(false),
        attach_stdout: Some(false),
        attach_stderr: Some(false),
        exposed_ports: network.exposed,
        tty: Some(spec.tty),
        open_stdin: Some(spec.stdin_open),
        stdin_once: flag(plan.is_attached),
        env: Some(environment(&spec.environment)),
        cmd: spec.command.clone().filter(|command| !command.is_empty()),
        entrypoint: spec.entrypoint.clone(),
        healthcheck: spec
            .healthcheck
            .as_ref()
            .and_then(|check| healthcheck(&mut translation, check)),
        image: Some(plan.image.clone()),
        working_dir: spec.working_dir.clone(),
        labels: Some(labels),
        stop_signal: spec.stop_signal.clone(),
        stop_timeout: Some(whole_seconds(spec.stop_grace_period)),
        host_config: Some(host_config),
        networking_config: network.config,
        ..ContainerCreateBody::default()
    };
    Ok(CreateRequest {
        name,
        platform: spec.platform.clone(),
        body,
        mac_address: network.mac_address,
        connect: network.connect,
        warnings: translation.warnings,
        anonymous_volumes,
    })
}

/// Derives a hostname. The kernel allows 64 bytes, and resolvers treat the part after a dot as a
/// search domain.
fn hostname_of(name: &str) -> String {
    name.chars().take(63).collect::<String>().trim_end_matches(['-', '.', '_']).replace('.', "-")
}

fn environment(variables: &BTreeMap<String, String>) -> Vec<String> {
    variables.iter().map(|(name, value)| format!("{name}={value}")).collect()
}

fn hostname(
    translation: &mut Translation,
    plan: &ContainerPlan,
    spec: &ContainerSpec,
) -> Option<String> {
    if !network::has_own_hostname(translation, spec) {
        return None;
    }
    Some(spec.hostname.clone().unwrap_or_else(|| hostname_of(plan.instance.replica.as_str())))
}

fn healthcheck(translation: &mut Translation, check: &Healthcheck) -> Option<HealthConfig> {
    let test = match &check.test {
        HealthcheckTest::Inherit => None,
        HealthcheckTest::Disabled => return Some(health_test(vec!["NONE".to_owned()])),
        HealthcheckTest::Shell(line) => Some(vec!["CMD-SHELL".to_owned(), line.clone()]),
        HealthcheckTest::Command(command) => {
            let head = std::iter::once("CMD".to_owned());
            Some(head.chain(command.iter().cloned()).collect())
        }
    };
    let start_interval = match check.start_interval {
        Some(interval) if translation.supports(44, "healthcheck.start_interval") => {
            nanoseconds(interval)
        }
        Some(_) | None => None,
    };
    let config = HealthConfig {
        test,
        interval: check.interval.and_then(nanoseconds),
        timeout: check.timeout.and_then(nanoseconds),
        retries: check.retries.map(i64::from),
        start_period: check.start_period.and_then(nanoseconds),
        start_interval,
    };
    if config == HealthConfig::default() { None } else { Some(config) }
}

fn health_test(test: Vec<String>) -> HealthConfig {
    HealthConfig { test: Some(test), ..HealthConfig::default() }
}

fn nanoseconds(time: Millis) -> Option<i64> {
    i64::try_from(time.0).ok()?.checked_mul(1_000_000)
}

/// Rounds up to the engine's resolution, so that a process gets at least the requested time.
pub(crate) fn whole_seconds(time: Millis) -> i64 {
    i64::try_from(time.0.div_ceil(1_000)).unwrap_or(i64::MAX)
}

/// Converts to the map type that bollard uses.
pub(crate) fn hash_map(map: &BTreeMap<String, String>) -> HashMap<String, String> {
    map.iter().map(|(key, value)| (key.clone(), value.clone())).collect()
}

/// Returns `None` for an empty list, so that the engine's default applies.
fn unless_empty<T: Clone>(list: &[T]) -> Option<Vec<T>> {
    if list.is_empty() { None } else { Some(list.to_vec()) }
}

/// Like [`unless_empty`], for a map.
fn map_unless_empty(map: &BTreeMap<String, String>) -> Option<HashMap<String, String>> {
    if map.is_empty() { None } else { Some(hash_map(map)) }
}

/// Leaves a flag out unless it is set.
fn flag(is_set: bool) -> Option<bool> {
    if is_set { Some(true) } else { None }
}

#[cfg(test)]
mod tests;
