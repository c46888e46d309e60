//! Decodes one compose service into a draft, which keeps source locations for the cross checks.

use super::deploy_section::Deploy;
use super::resources;
use super::service_keys::SERVICE;
use super::service_options::Options;
use super::{container, depends_on, deploy_section, healthcheck, secrets_configs, service_options};
use crate::Reason;
use crate::compile::access::security;
use crate::compile::data::mounts;
use crate::compile::data::mounts::MountDraft;
use crate::compile::decode::context::{Context, Fields, Item, Location, Spanned};
use crate::compile::traffic::routes;
use crate::compile::traffic::routes::Route;
use crate::compile::traffic::{networks, ports};
use jaco_model::ServiceName;
use jaco_model::spec::{ContainerSpec, Dependency, NetworkAttachment, PortSpec, RestartPolicy};

/// A service after decoding, before defaults and cross checks.
#[derive(Debug)]
pub(crate) struct Draft {
    pub(crate) name: ServiceName,
    pub(crate) location: Location,
    /// The container settings that do not depend on other parts of the manifest.
    pub(crate) container: ContainerSpec,
    pub(crate) networks: Vec<Spanned<NetworkAttachment>>,
    /// `network_mode` with the name of a network.
    pub(crate) mode_network: Option<Spanned<String>>,
    /// `network_mode`, `ipc` and `pid` with `service:<name>`.
    pub(crate) joins: Vec<Spanned<Join>>,
    pub(crate) mac_address_at: Option<Location>,
    pub(crate) mounts: Vec<Spanned<MountDraft>>,
    pub(crate) volumes_from: Vec<Spanned<VolumesFrom>>,
    pub(crate) ports: Vec<Spanned<PortSpec>>,
    pub(crate) depends_on: Vec<Spanned<Dependency>>,
    pub(crate) links: Vec<Spanned<Link>>,
    pub(crate) objects: Vec<Spanned<secrets_configs::Reference>>,
    pub(crate) deploy: Deploy,
    pub(crate) scale: Option<Spanned<u32>>,
    pub(crate) restart: Option<RestartPolicy>,
    pub(crate) options: Options,
    pub(crate) routes: Vec<Route>,
    pub(crate) container_name: Option<String>,
    pub(crate) build: Option<crate::compile::Build>,
    /// True if the service may be a one-off task: it has no ports or healthcheck, and no `deploy`
    /// section (Swarm restarts after every exit).
    pub(crate) may_complete: bool,
}

/// A namespace shared with a replica of another service.
#[derive(Clone, Debug)]
pub(crate) struct Join {
    pub(crate) field: &'static str,
    pub(crate) service: ServiceName,
}

/// One entry of `volumes_from`.
#[derive(Clone, Debug)]
pub(crate) struct VolumesFrom {
    pub(crate) service: ServiceName,
    pub(crate) read_only: bool,
}

/// One entry of `links`.
#[derive(Clone, Debug)]
pub(crate) struct Link {
    pub(crate) service: ServiceName,
    pub(crate) alias: Option<String>,
}

/// Decodes one entry of `services`.
pub(crate) fn decode(
    cx: &mut Context,
    key: &str,
    key_location: &Location,
    item: &Item<'_>,
) -> Draft {
    check_name(cx, key, key_location);
    let name = ServiceName::new(key);
    let fields = item.map(cx, &SERVICE);
    check_image(cx, key_location, &fields, item.is_map() || item.node.is_null());
    let mut joins = Vec::new();
    let deploy = deploy_section::decode(cx, &fields);
    let mut container = container::decode(cx, &fields);
    container.resources = resources::decode(cx, &fields, &deploy);
    container.security = security::decode(cx, &fields, &mut joins);
    let mut mode_network = None;
    container.network_mode = networks::decode_mode(cx, &fields, &mut joins, &mut mode_network);
    container.healthcheck = healthcheck::decode(cx, &fields);
    let extension = fields.section(cx, "x-jaco", &service_options::EXTENSION);
    Draft {
        networks: networks::decode_attachments(cx, &fields),
        mode_network,
        joins,
        mac_address_at: fields.unless_empty(cx, "mac_address").map(|item| item.location),
        mounts: mounts::decode(cx, &fields),
        build: super::build::decode(cx, &fields),
        may_complete: !["deploy", "ports", "expose", "healthcheck"]
            .into_iter()
            .any(|key| fields.has(key)),
        volumes_from: mounts::decode_volumes_from(cx, &fields),
        ports: ports::decode(cx, &fields),
        depends_on: depends_on::decode(cx, &fields),
        links: depends_on::decode_links(cx, &fields),
        objects: secrets_configs::decode_references(cx, &fields),
        deploy,
        scale: fields.get("scale").and_then(|item| Some(item.spanned(item.count(cx, 0)?))),
        restart: deploy_section::decode_restart(cx, &fields),
        options: service_options::decode(cx, &extension),
        routes: routes::decode(cx, &extension, Some(&name)),
        container_name: fields.string_unless_empty(cx, "container_name"),
        container,
        name,
        location: key_location.clone(),
    }
}

/// `[a-zA-Z0-9._-]+`, at most 63 characters.
fn check_name(cx: &mut Context, name: &str, location: &Location) {
    let legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    if name.is_empty() || !name.chars().all(legal) {
        let message =
            "a service name may contain only letters, digits, dots, dashes and underscores";
        return cx.fail(location, Reason::Format, message);
    }
    if name.len() > 63 {
        let message = format!("a service name must have at most 63 characters, got {}", name.len());
        return cx.fail(location, Reason::Range, message);
    }
    if name.contains('.') {
        cx.warn(location, "a dot in a service name is ambiguous in DNS");
    }
}

fn check_image(cx: &mut Context, location: &Location, fields: &Fields<'_>, is_map: bool) {
    if is_map && !fields.has("image") && !fields.has("build") {
        cx.fail(location, Reason::Required, "image or build is required");
    }
}
