//! Entry point of compilation: runs decoding, resolving and the cross checks in order.

use super::access::admission::{ALLOW_LABEL, gated_fields, has_label};
use super::data::{host_data, project_data, project_paths, resolve_mounts, volumes};
use super::decode::context::{Context, Fields, Item, Spanned};
use super::deploy::resolve_service::{self, Declarations};
use super::deploy::service::{self, Draft};
use super::deploy::service_index::Services;
use super::deploy::service_options::Options;
use super::deploy::{dependency_graph, probe_host, secrets_configs, templates};
use super::jobs::{disabled, job, schedule};
use super::top_level::{self, TopLevel};
use super::traffic::dns_providers::Provider;
use super::traffic::route_secrets::RouteSecrets;
use super::traffic::{database_ports, networks, port_checks, route_checks, route_labels};
use super::{Build, Input, Outcome, follow_image};
use crate::{Problem, Problems, Reason};
use jaco_model::spec::{DeploymentSpec, DnsProvider, NetworkSpec, ServiceSpec};
use jaco_model::{DeploymentName, ErrorCode, ServiceName};
use std::collections::{BTreeMap, BTreeSet};

/// Compiles the documents of one deployment.
pub fn compile(input: &Input<'_>) -> Outcome {
    let outcome = compile_once(input);
    if input.cluster.host_data.is_provisional {
        return host_data::with_both_readings(input, outcome, compile_once);
    }
    outcome
}

fn compile_once(input: &Input<'_>) -> Outcome {
    let mut cx = Context::default();
    let root = Item::root(input.compose);
    if top_level::check_v1(&mut cx, &root) {
        return finish(cx, input, Outcome::default());
    }
    let mut outcome = compile_documents(&mut cx, input, None);
    if let Some(spec) = &mut outcome.spec
        && cx.errors.is_empty()
    {
        disabled::add(input, spec);
        outcome.unspecified_volumes = project_data::unspecified_volumes(input, spec);
    }
    finish(cx, input, outcome)
}

/// Compiles the enabled services, and `extra` as if it were one of them.
pub(crate) fn compile_documents(
    cx: &mut Context,
    input: &Input<'_>,
    extra: Option<Draft>,
) -> Outcome {
    let fields = Item::root(input.compose).map(cx, &top_level::COMPOSE);
    reject_unresolved(cx, input);
    let overlay = input.overlay.map(|node| top_level::decode_overlay(cx, &Item::root(node)));
    let mut overlay = overlay.unwrap_or_default();
    let mut extension = top_level::decode_extension(cx, &fields);
    let written = top_level::written_name(cx, &overlay, &extension, &fields);
    let named = top_level::deployment_name(cx, input.name, written.as_ref());
    // Continue with a placeholder name, so that the remaining errors are reported too.
    let name = named.unwrap_or_else(|| DeploymentName::new("unnamed"));
    let mut declared = networks::decode_declared(cx, &fields);
    let mut volumes = volumes::decode_declared(cx, &fields, &name);
    let objects = secrets_configs::decode_declared(cx, &fields);
    let mut drafts = decode_services(cx, input, &fields);
    drafts.extend(extra);
    merge_options(cx, &mut drafts, &mut overlay, &mut extension, input);
    networks::resolve_named_modes(cx, input.compose, &name, &mut declared, &mut drafts);
    networks::resolve_builtin(cx, &mut declared, &mut drafts);
    // This must precede `complete_draft`, which sets another default restart policy.
    dependency_graph::default_awaited_restart(&mut drafts);
    port_checks::share_with_daemon(cx, &mut drafts);
    templates::expand_mounts(cx, &input.cluster, &name, &mut drafts, &volumes);
    drafts.iter_mut().for_each(|draft| complete_draft(cx, input, &name, &objects, draft));
    templates::expand_volume_names(cx, &name, &mut drafts, &mut volumes);
    let devices = super::data::volume_devices::resolve(cx, input, &drafts, &mut volumes);
    let pins = project_paths::resolve(cx, input, &mut drafts, &volumes, &devices);
    host_data::mark(cx, input, &mut drafts);
    let routes = route_sources(&mut drafts, &mut overlay, &mut extension, input);
    let services = Services::new(&drafts, &input.disabled);
    let volumes = resolve_mounts::volumes(cx, &name, volumes, &services);
    let keys = std::mem::take(&mut overlay.data).or(std::mem::take(&mut extension.data));
    let declarations = Declarations {
        name: &name,
        networks: &declared,
        volumes: &volumes,
        has_project_keys: !keys.is_empty(),
    };
    let mut specs = resolve_services(cx, &services, &declarations);
    templates::mark_mounts(&input.cluster, &drafts, &volumes, &mut specs);
    dependency_graph::check_cycles(cx, &services);
    let acme = overlay.acme.or(extension.acme).unwrap_or(true);
    let mut secrets = RouteSecrets::new(&input.secrets, &input.configs);
    let from_labels = overlay.routes_from_labels || extension.routes_from_labels;
    let mut routes = route_labels::add(cx, routes, from_labels, &services, input, acme);
    super::traffic::route_forward_auth::drop_own_name(&mut routes, &name);
    let routes = route_checks::check(cx, routes, &services, &objects, acme, &mut secrets);
    let acme_dns = merge_dns_providers(cx, &mut overlay, &mut extension, &objects, &mut secrets);
    port_checks::check(cx, &services, &input.cluster.freed_ports);
    check_names(cx, &name, &services);
    let mut spec = DeploymentSpec {
        networks: used_networks(declared, &specs),
        services: specs.into(),
        volumes,
        history: overlay.history.or(extension.history),
        routes: routes.into(),
        acme_email: overlay.acme_email.take().or(extension.acme_email.take()),
        acme_dns,
        secrets: secrets.used,
        disabled: BTreeMap::new(),
        project_data: None,
        without_local_backup: BTreeSet::new(),
        name,
    };
    database_ports::restrict(cx, &input.cluster, &services, &mut spec);
    probe_host::fill_in(&input.cluster, &mut spec);
    project_data::resolve(cx, input, &keys, &mut spec, &services);
    pins.apply(cx, input, &drafts, &mut spec);
    follow_image::check(cx, &spec, &services);
    let RouteSecrets { needed_secrets, needed_configs, .. } = secrets;
    let builds = builds_of(&services);
    let privileged = check_admission(cx, input, &spec, &services);
    let spec = Some(spec);
    Outcome { spec, needed_secrets, needed_configs, privileged, builds, ..Outcome::default() }
}

fn resolve_services(
    cx: &mut Context,
    services: &Services<'_>,
    declarations: &Declarations<'_>,
) -> BTreeMap<ServiceName, ServiceSpec> {
    let mut specs = BTreeMap::new();
    for draft in services.iter() {
        let mounts = resolve_mounts::mounts(cx, draft, services, declarations.volumes);
        let mut spec = resolve_service::resolve(cx, draft, mounts, declarations);
        spec.depends_on = dependency_graph::dependencies(cx, draft, services);
        dependency_graph::check_joins(cx, draft, services);
        spec.container.files.extend(resolve_mounts::inherited_files(cx, draft, services));
        specs.insert(draft.name.clone(), spec);
    }
    add_link_aliases(services, &mut specs);
    check_shared_namespaces(cx, services, &specs);
    specs
}

fn builds_of(services: &Services<'_>) -> BTreeMap<ServiceName, Build> {
    services.iter().filter_map(|draft| Some((draft.name.clone(), draft.build.clone()?))).collect()
}

/// Fills in the parts of a service that come from outside its own map: the name of a built image,
/// secrets and configs, and the cluster's defaults. Checks the merged options of jobs.
fn complete_draft(
    cx: &mut Context,
    input: &Input<'_>,
    name: &DeploymentName,
    objects: &secrets_configs::Declared,
    draft: &mut Draft,
) {
    job::check(cx, draft);
    schedule::check(cx, draft);
    if draft.container.image.is_empty() {
        draft.container.image = format!("{name}-{}", draft.name).to_ascii_lowercase();
    }
    // Keyed by target, so that the last of several files with the same target wins.
    let mut files = BTreeMap::new();
    for reference in &draft.objects {
        let file = objects.mount(cx, input, &draft.name, reference);
        files.extend(file.map(|file| (file.target.clone(), file)));
    }
    draft.container.files = files.into_values().collect();
    input.cluster.apply_defaults(cx, draft, input.path_kind);
}

/// Merges the DNS providers (jaco.yaml overrides `x-jaco`) and collects their secrets.
fn merge_dns_providers(
    cx: &mut Context,
    overlay: &mut TopLevel,
    extension: &mut TopLevel,
    objects: &secrets_configs::Declared,
    secrets: &mut RouteSecrets<'_>,
) -> BTreeMap<String, DnsProvider> {
    let mut all = std::mem::take(&mut extension.providers);
    all.append(&mut overlay.providers);
    let mut providers = BTreeMap::new();
    for (name, Provider { provider, secret }) in all {
        if let Some(secret) = &secret {
            secrets.credentials(cx, objects, secret);
        }
        providers.insert(name, provider);
    }
    providers
}

/// Rejects `include`, `env_file` and other keys that the client should have resolved.
fn reject_unresolved(cx: &mut Context, input: &Input<'_>) {
    let mut leftovers = Problems::default();
    crate::check_resolved(input.compose, &mut leftovers);
    cx.errors.append(&mut leftovers.errors);
}

fn decode_services(cx: &mut Context, input: &Input<'_>, fields: &Fields<'_>) -> Vec<Draft> {
    let Some(item) = fields.require(cx, "services") else { return Vec::new() };
    let mut drafts: Vec<Draft> = Vec::new();
    let mut by_lower_case: BTreeMap<String, String> = BTreeMap::new();
    cx.containers = super::access::security::containers(item.node);
    for (key, location, value) in item.entries(cx) {
        // Service names become DNS names, which are case-insensitive.
        if let Some(other) = by_lower_case.insert(key.to_ascii_lowercase(), key.to_owned()) {
            let message = format!("differs from service {other} only by case");
            cx.fail(&location, Reason::Conflict, message);
        }
        drafts.push(service::decode(cx, key, &location, &value));
    }
    let enabled = drafts.iter().any(|draft| !input.disabled.contains(draft.name.as_str()));
    if !enabled && item.is_map() {
        let message = if input.disabled.is_empty() {
            "at least one service is required"
        } else {
            "every service is disabled by its profiles"
        };
        cx.fail(&item.location, Reason::Required, message);
    }
    drafts
}

/// Merges service options. Precedence, highest first: jaco.yaml, the service's `x-jaco`, the
/// top-level `x-jaco`.
fn merge_options(
    cx: &mut Context,
    drafts: &mut [Draft],
    overlay: &mut TopLevel,
    extension: &mut TopLevel,
    input: &Input<'_>,
) {
    let by_name: BTreeMap<String, usize> =
        drafts.iter().enumerate().map(|(i, draft)| (draft.name.to_string(), i)).collect();
    let mut unknown: Vec<Spanned<String>> = Vec::new();
    let mut layer = |drafts: &mut [Draft], list: Vec<(Spanned<String>, Options)>, over: bool| {
        for (name, options) in list {
            let target = by_name.get(&name.value).and_then(|index| drafts.get_mut(*index));
            let Some(draft) = target else {
                unknown.push(name);
                continue;
            };
            let own = std::mem::take(&mut draft.options);
            draft.options = if over { options.or(own) } else { own.or(options) };
        }
    };
    layer(drafts, std::mem::take(&mut extension.services), false);
    layer(drafts, std::mem::take(&mut overlay.services), true);
    let services = Services::new(drafts, &input.disabled);
    for name in unknown {
        dependency_graph::unknown_service(cx, &name.value, &name.location, &services);
    }
}

/// Returns the routes grouped by source, highest precedence first.
fn route_sources(
    drafts: &mut [Draft],
    overlay: &mut TopLevel,
    extension: &mut TopLevel,
    input: &Input<'_>,
) -> Vec<route_checks::Source> {
    let own = drafts
        .iter_mut()
        .filter(|draft| !input.disabled.contains(draft.name.as_str()))
        .flat_map(|draft| std::mem::take(&mut draft.routes))
        .collect();
    vec![std::mem::take(&mut overlay.routes), own, std::mem::take(&mut extension.routes)]
}

/// For `links: [db:database]`, adds the alias `database` to `db` on the networks that both services
/// join.
fn add_link_aliases(services: &Services<'_>, specs: &mut BTreeMap<ServiceName, ServiceSpec>) {
    let mut aliases: BTreeMap<&ServiceName, BTreeMap<String, BTreeSet<String>>> = BTreeMap::new();
    for draft in services.iter() {
        let Some(own) = specs.get(&draft.name) else { continue };
        for link in &draft.links {
            let Some(alias) = &link.value.alias else { continue };
            let named = aliases.entry(&link.value.service).or_default();
            for attachment in &own.container.networks {
                named.entry(attachment.network.clone()).or_default().insert(alias.clone());
            }
        }
    }
    for (service, mut by_network) in aliases {
        let Some(target) = specs.get_mut(service) else { continue };
        for attachment in &mut target.container.networks {
            let mut names = by_network.remove(&attachment.network).unwrap_or_default();
            names.extend(attachment.aliases.drain(..));
            attachment.aliases = names.into_iter().collect();
        }
    }
}

/// Checks that services sharing a namespace have the same replica count and placement, because they
/// must run on the same node.
fn check_shared_namespaces(
    cx: &mut Context,
    services: &Services<'_>,
    specs: &BTreeMap<ServiceName, ServiceSpec>,
) {
    for draft in services.iter() {
        for join in &draft.joins {
            let (Some(own), Some(other)) = (specs.get(&draft.name), specs.get(&join.value.service))
            else {
                continue;
            };
            let field = join.value.field;
            let mismatch = if own.mode != other.mode && !draft.is_scheduled() {
                Some("the same number of replicas")
            } else if own.placement != Default::default() && own.placement != other.placement {
                Some("the same placement")
            } else {
                None
            };
            if let Some(what) = mismatch {
                let message = format!("{field} requires {what} as {}", other.name);
                cx.fail(&join.location, Reason::Conflict, message);
            }
        }
    }
}

fn check_names(cx: &mut Context, deployment: &DeploymentName, services: &Services<'_>) {
    for draft in services.iter() {
        let id = jaco_model::name::replica_id(deployment, &draft.name, 0);
        // A DNS label has at most 63 bytes (RFC 1035, 2.3.4).
        if id.as_str().len() > 63 {
            cx.warn(&draft.location, format!("replica name {id} is too long to be a DNS name"));
        }
    }
}

/// Returns the declared networks, plus the implicit network if a service joins it.
fn used_networks(
    declared: BTreeMap<String, Spanned<NetworkSpec>>,
    specs: &BTreeMap<ServiceName, ServiceSpec>,
) -> BTreeMap<String, NetworkSpec> {
    let mut networks: BTreeMap<String, NetworkSpec> =
        declared.into_iter().map(|(key, spanned)| (key, spanned.value)).collect();
    let on_default = specs.values().flat_map(|spec| &spec.container.networks);
    if on_default.into_iter().any(|attachment| attachment.network == networks::DEFAULT) {
        networks.entry(networks::DEFAULT.to_owned()).or_default();
    }
    networks
}

/// Returns the gated fields of each service, and checks for [`ALLOW_LABEL`] if the cluster requires
/// it. Authorising the caller is left to the server.
fn check_admission(
    cx: &mut Context,
    input: &Input<'_>,
    spec: &DeploymentSpec,
    services: &Services<'_>,
) -> BTreeMap<ServiceName, Vec<String>> {
    let mut privileged = BTreeMap::new();
    for (name, service) in &spec.services {
        let fields = gated_fields(service, &spec.volumes, &input.bind_paths);
        if fields.is_empty() {
            continue;
        }
        if input.requires_label && !has_label(&service.container) {
            let location =
                services.enabled(name).map(|draft| draft.location.clone()).unwrap_or_default();
            let list = fields.join(", ");
            let message = format!("needs the label {ALLOW_LABEL}: \"true\" for {list}");
            cx.push(
                location
                    .problem(ErrorCode::PrivilegedRequired, message)
                    .with("service", name)
                    .with("fields", &list)
                    .with("needs", "label"),
            );
        }
        privileged.insert(name.clone(), fields);
    }
    privileged
}

/// Adds the diagnostics to `outcome`, and drops its spec if there are errors.
fn finish(cx: Context, input: &Input<'_>, outcome: Outcome) -> Outcome {
    let Context { errors, warnings, mut unimplemented, mut fields, uploads, .. } = cx;
    let mut problems = Problems { files: input.files.clone(), errors, warnings };
    problems.finish();
    unimplemented.sort_by(|a, b| (a.at, &a.path, &a.message).cmp(&(b.at, &b.path, &b.message)));
    unimplemented.dedup();
    fields.sort_by(|a, b| (a.at, &a.path).cmp(&(b.at, &b.path)));
    fields.dedup();
    let mut notices = cx.notices;
    notices.extend(located_texts(cx.located_notices, &problems));
    Outcome {
        spec: if problems.errors.is_empty() { outcome.spec } else { None },
        problems,
        uploads,
        notices,
        unconfirmed_routes: cx.unconfirmed_routes,
        image_ports: cx.image_ports,
        doubtful_sources: cx.doubtful_sources,
        fields,
        unimplemented,
        ..outcome
    }
}

/// Formats notices with their files, in the order of their positions.
fn located_texts(mut notices: Vec<Problem>, problems: &Problems) -> Vec<String> {
    notices.sort_by_key(|notice| notice.at);
    // An anchor repeats its keys in each service that uses it.
    notices.dedup_by_key(|notice| notice.at);
    notices.truncate(Problems::MAX_REPORTED);
    notices.iter().map(|notice| notice.text(problems.file(notice.at.file))).collect()
}
