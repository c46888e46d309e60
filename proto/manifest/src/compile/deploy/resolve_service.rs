//! Turns a service draft into a spec: applies precedence and defaults, and checks rules that span
//! several fields.

use super::deploy_section::{Policy, default_restart};
use super::service::Draft;
use crate::Reason;
use crate::compile::decode::context::{Context, Spanned};
use crate::compile::follow_image;
use crate::compile::jobs::job;
use crate::compile::traffic::networks;
use jaco_model::spec::{
    FailureAction, Mount, MountKind, NetworkAttachment, NetworkMode, NetworkSpec, NodeLossAction,
    NodeLossPolicy, Placement, PlacementPolicy, PortMode, RestartCondition, RestartPolicy,
    ServiceMode, ServiceSpec, UpdateOrder, UpdatePolicy, VolumeSpec, default_start_limit,
};
use jaco_model::{DeploymentName, ErrorCode, Millis};
use std::collections::BTreeMap;

const DRAIN_TIMEOUT: Millis = Millis::secs(30);

/// The deployment's name and its top-level keys.
pub(crate) struct Declarations<'a> {
    pub(crate) name: &'a DeploymentName,
    pub(crate) networks: &'a BTreeMap<String, Spanned<NetworkSpec>>,
    pub(crate) volumes: &'a BTreeMap<String, VolumeSpec>,
    /// True with a top-level `standby` or `backup`.
    pub(crate) has_project_keys: bool,
}

/// Properties of a service from which several defaults are derived.
struct ServiceTraits {
    mode: ServiceMode,
    local_volume: bool,
    /// A local volume that may not be recreated on another node.
    pinning_volume: bool,
    /// The file lets two containers of a replica use all its data at once.
    shares_data: bool,
    host_directory: bool,
    host_port: bool,
    host_network: bool,
    devices: bool,
    singleton: bool,
}

/// Resolves every default of one service.
pub(crate) fn resolve(
    cx: &mut Context,
    draft: &Draft,
    mounts: Vec<Mount>,
    declarations: &Declarations<'_>,
) -> ServiceSpec {
    let options = &draft.options;
    let placement = placement(cx, draft);
    let mode = mode(cx, draft, placement.policy);
    let traits = ServiceTraits::of(draft, mode, &mounts, declarations);
    let mut container = draft.container.clone();
    container.mounts = mounts;
    container.networks = attachments(cx, draft, declarations);
    let probe = options.probe.clone();
    let update = policy(draft, &draft.deploy.update, &traits, FailureAction::Rollback);
    let rollback = policy(draft, &draft.deploy.rollback, &traits, FailureAction::Pause);
    check_orders(cx, draft, &traits);
    check_mac_address(cx, draft, mode);
    check_pinned(cx, draft, &placement, mode);
    let backup =
        options.backup.as_ref().map(|backup| backup.value.resolve(declarations.name, &draft.name));
    let default_limit = default_start_limit(container.healthcheck.as_ref(), probe.as_ref());
    ServiceSpec {
        start_limit: options.start_limit.unwrap_or(default_limit),
        is_start_limit_fixed: options.start_limit == Some(default_limit),
        drain_timeout: options.drain_timeout.unwrap_or(DRAIN_TIMEOUT),
        restart: restart(draft),
        depends_on: Vec::new(),
        ports: draft.ports.iter().map(|port| port.value.clone()).collect(),
        labels: draft.deploy.labels.clone(),
        on_node_loss: traits.node_loss(options.on_node_loss.clone()),
        singleton: traits.singleton,
        partition_grace: options.partition_grace.flatten(),
        rebalance: options.rebalance.unwrap_or(!traits.local_volume),
        job: job::spec(draft),
        schedules: options.schedules.resolve(),
        capture: options.capture.resolve(cx),
        backup: backup.map(Box::new),
        standby: value(&options.standby),
        follow_image: follow_image::resolve(draft),
        name: draft.name.clone(),
        mode,
        placement,
        container,
        probe,
        update,
        rollback,
    }
}

fn value<T: Clone>(spanned: &Option<Spanned<T>>) -> Option<T> {
    spanned.as_ref().map(|spanned| spanned.value.clone())
}

/// Returns `deploy.restart_policy` if set, otherwise `restart`, otherwise "always restart". A
/// job has its attempts instead.
pub(crate) fn restart(draft: &Draft) -> RestartPolicy {
    let written = draft.deploy.restart.clone().or_else(|| draft.restart.clone());
    if draft.job_at().is_some() {
        return job::restart(draft, written);
    }
    written.unwrap_or_else(|| default_restart(RestartCondition::Any))
}

impl ServiceTraits {
    fn of(
        draft: &Draft,
        mode: ServiceMode,
        mounts: &[Mount],
        declarations: &Declarations<'_>,
    ) -> ServiceTraits {
        let named = mounts.iter().filter_map(|mount| match &mount.kind {
            MountKind::Volume { volume, .. } => declarations.volumes.get(volume),
            MountKind::Anonymous
            | MountKind::Bind { .. }
            | MountKind::Tmpfs { .. }
            | MountKind::Image { .. } => None,
        });
        let (local, shared): (Vec<_>, Vec<_>) = named.partition(|volume| volume.is_node_local());
        let is_single = matches!(mode, ServiceMode::Replicated { replicas: 1 });
        let host_directory = mounts.iter().any(|mount| mount.host_directory().is_some())
            || draft.mounts.iter().any(|mount| mount.value.writes_in_place());
        // A single replica on network storage must not overlap with its replacement.
        let singleton = draft.options.singleton.unwrap_or(is_single && !shared.is_empty());
        ServiceTraits {
            mode,
            local_volume: !local.is_empty(),
            pinning_volume: local.iter().any(|volume| volume.recreate_after.is_none()),
            // Other files may rely on the anonymous volumes that `start-first` would end.
            shares_data: declarations.has_project_keys
                && local.iter().chain(&shared).all(|volume| volume.shared)
                && !host_directory
                && !singleton,
            host_directory,
            host_port: has_host_port(draft),
            host_network: draft.container.network_mode == NetworkMode::Host,
            devices: !draft.container.resources.devices.is_empty(),
            singleton,
        }
    }

    /// Names a resource that the old instance must release before a new instance can start.
    fn exclusive_resource(&self) -> Option<&'static str> {
        [
            (self.local_volume, "a local volume"),
            (self.host_port, "a port with mode: host"),
            (self.devices, "devices"),
            (self.singleton, "singleton: true"),
            (self.host_directory, "a writable host directory"),
            (self.host_network, "network_mode: host"),
        ]
        .into_iter()
        .find_map(|(holds, what)| holds.then_some(what))
    }

    /// Names a resource that rules out even an explicit `start-first`.
    fn obstacle_to_start_first(&self) -> Option<&'static str> {
        if self.local_volume && !self.shares_data {
            return Some("a local volume");
        }
        self.host_port.then_some("a port with mode: host")
    }

    /// Resolves `on_node_loss`. By default, a service with node-local data waits for its node.
    fn node_loss(&self, written: Option<NodeLossPolicy>) -> NodeLossPolicy {
        match written {
            // An explicit `reschedule` declares that the host directory is the same on all nodes
            // (NFS, for example). The spec encodes this as `grace` being set; see
            // `ServiceSpec::data_directory`.
            Some(policy) if self.host_directory && policy.action == NodeLossAction::Reschedule => {
                NodeLossPolicy { grace: policy.grace.or(Some(Millis(0))), ..policy }
            }
            Some(policy) => policy,
            None if self.pinning_volume || self.host_directory => {
                NodeLossPolicy { action: NodeLossAction::Wait, grace: None }
            }
            None => NodeLossPolicy { action: NodeLossAction::Reschedule, grace: None },
        }
    }
}

fn has_host_port(draft: &Draft) -> bool {
    draft
        .ports
        .iter()
        .any(|port| port.value.published.is_some() && port.value.mode == PortMode::Host)
}

fn mode(cx: &mut Context, draft: &Draft, placement: PlacementPolicy) -> ServiceMode {
    let mode = written_mode(cx, draft, placement);
    let Some(schedule) = &draft.options.schedules.own else { return mode };
    if !matches!(mode, ServiceMode::Replicated { replicas: 0 | 1 }) {
        let message = "a schedule starts one run at each time; remove replicas or the global mode";
        cx.fail(&schedule.location, Reason::Conflict, message);
    }
    ServiceMode::Replicated { replicas: 0 }
}

fn written_mode(cx: &mut Context, draft: &Draft, placement: PlacementPolicy) -> ServiceMode {
    if placement == PlacementPolicy::Global {
        if let Some(replicas) = &draft.options.replicas {
            let message = "replicas cannot be combined with placement: global";
            cx.fail(&replicas.location, Reason::Conflict, message);
        }
        if let Some(replicas) = &draft.deploy.replicas {
            cx.warn(&replicas.location, "ignored: a global service has one replica on each node");
        }
        return ServiceMode::Global;
    }
    if let (Some(a), Some(b)) = (&draft.deploy.replicas, &draft.scale)
        && a.value != b.value
    {
        let message = format!("differs from deploy.replicas ({})", a.value);
        cx.fail(&b.location, Reason::Conflict, message);
    }
    let written = draft.options.replicas.as_ref().or(draft.deploy.replicas.as_ref());
    let replicas = written.or(draft.scale.as_ref()).map_or(1, |replicas| replicas.value);
    ServiceMode::Replicated { replicas }
}

fn placement(cx: &mut Context, draft: &Draft) -> Placement {
    let Draft { deploy, options, .. } = draft;
    let native = if deploy.is_global() { PlacementPolicy::Global } else { PlacementPolicy::Spread };
    let policy = value(&options.placement).unwrap_or(native);
    let mut hosts = value(&options.hosts).unwrap_or_default();
    match (policy, &options.hosts) {
        (PlacementPolicy::Hosts, _) if hosts.is_empty() => {
            let location =
                options.placement.as_ref().map_or(&draft.location, |spanned| &spanned.location);
            let message = "placement: hosts needs a non-empty list of hosts";
            cx.fail(location, Reason::Required, message);
        }
        (PlacementPolicy::Hosts, _) | (_, None) => {}
        (_, Some(spanned)) => {
            cx.warn(&spanned.location, "ignored: hosts applies only with placement: hosts");
            hosts.clear();
        }
    }
    Placement {
        policy,
        bound_paths: BTreeMap::new(),
        hosts,
        constraints: options.constraints.clone().unwrap_or_else(|| deploy.constraints.clone()),
        preferences: options.preferences.clone().unwrap_or_else(|| deploy.preferences.clone()),
        max_per_node: options.max_per_node.or(deploy.max_per_node).filter(|max| *max > 0),
    }
}

fn check_pinned(cx: &mut Context, draft: &Draft, placement: &Placement, mode: ServiceMode) {
    let ServiceMode::Replicated { replicas } = mode else { return };
    let hosts = u32::try_from(placement.hosts.len()).unwrap_or(u32::MAX);
    if placement.policy != PlacementPolicy::Hosts || hosts == 0 || replicas <= hosts {
        return;
    }
    let message = format!("cannot place {replicas} replicas on {hosts} pinned hosts");
    if placement.max_per_node == Some(1) || has_host_port(draft) {
        let names: Vec<&str> = placement.hosts.iter().map(|host| host.as_str()).collect();
        let code = ErrorCode::ReplicasExceedPinnedHosts;
        return cx.push(
            draft
                .location
                .problem(code, message)
                .with("service", &draft.name)
                .with("replicas", replicas)
                .with("hosts", names.join(", ")),
        );
    }
    cx.warn(&draft.location, format!("{message} without sharing a host"));
}

fn check_mac_address(cx: &mut Context, draft: &Draft, mode: ServiceMode) {
    let several = !matches!(mode, ServiceMode::Replicated { replicas: 0 | 1 });
    if several && let Some(location) = &draft.mac_address_at {
        let message = "not supported: one MAC address for several replicas; remove it";
        cx.fail(location, Reason::Unsupported, message);
    }
}

fn policy(
    draft: &Draft,
    written: &Policy,
    traits: &ServiceTraits,
    failure_action: FailureAction,
) -> UpdatePolicy {
    let default = match traits.exclusive_resource() {
        Some(_) => UpdateOrder::StopFirst,
        None => UpdateOrder::StartFirst,
    };
    // An impossible start-first falls back to the default; `check_orders` warns about it.
    let is_possible = |order: &&Spanned<_>| {
        order.value == UpdateOrder::StopFirst || traits.obstacle_to_start_first().is_none()
    };
    let explicit = written.order.as_ref().filter(is_possible);
    let order = explicit.map_or(default, |order| order.value);
    let parallelism = written.parallelism.unwrap_or(1);
    let all = match traits.mode {
        ServiceMode::Replicated { replicas } => replicas.max(1),
        ServiceMode::Global => u32::MAX,
    };
    let max_unavailable = match order {
        UpdateOrder::StartFirst => 0,
        UpdateOrder::StopFirst if parallelism == 0 => all,
        UpdateOrder::StopFirst => parallelism,
    };
    UpdatePolicy {
        parallelism,
        delay: written.delay.unwrap_or_default(),
        order,
        order_explicit: explicit.is_some(),
        monitor: written.monitor.unwrap_or(Millis::secs(5)),
        failure_action: written.failure_action.unwrap_or(failure_action),
        max_failure_ppm: written.max_failure_ppm.unwrap_or_default(),
        max_unavailable: draft.options.max_unavailable.unwrap_or(max_unavailable),
    }
}

/// Reports an explicit `start-first` that cannot be honoured.
fn check_orders(cx: &mut Context, draft: &Draft, traits: &ServiceTraits) {
    for policy in [&draft.deploy.update, &draft.deploy.rollback] {
        let Some(order) = policy.order.as_ref() else { continue };
        if order.value == UpdateOrder::StopFirst {
            continue;
        }
        if let Some(what) = traits.obstacle_to_start_first() {
            cx.warn(
                &order.location,
                format!("start-first is impossible with {what}; stop-first is used"),
            );
        } else if draft.options.singleton == Some(true) {
            let message = "start-first is impossible with singleton: true; use stop-first";
            cx.fail(&order.location, Reason::Conflict, message);
        }
    }
}

fn attachments(
    cx: &mut Context,
    draft: &Draft,
    declarations: &Declarations<'_>,
) -> Vec<NetworkAttachment> {
    if draft.container.network_mode != NetworkMode::Networks {
        return Vec::new();
    }
    let chosen = draft.options.networks.as_ref().filter(|networks| !networks.is_empty());
    let mut requested: Vec<Spanned<NetworkAttachment>> = match chosen {
        Some(networks) => {
            let written = |spanned: &Spanned<String>| {
                let key = networks::canonical_key(&spanned.value);
                let own = draft.networks.iter().find(|own| own.value.network == key);
                let attachment = own.map(|own| own.value.clone());
                Spanned::new(attachment.unwrap_or_else(|| networks::named(key)), &spanned.location)
            };
            networks.iter().map(written).collect()
        }
        None => draft.networks.clone(),
    };
    if requested.is_empty() {
        requested.push(Spanned::new(networks::named(networks::DEFAULT), &draft.location));
    }
    requested.retain(|spanned| is_declared(cx, spanned, declarations));
    let mut attachments: Vec<_> = requested.into_iter().map(|spanned| spanned.value).collect();
    attachments.sort_by(|a, b| b.priority.cmp(&a.priority).then_with(|| a.network.cmp(&b.network)));
    // Containers are named after their replica, so `container_name` becomes a DNS alias.
    let alias = draft.container_name.as_ref().filter(|name| *name != draft.name.as_str());
    if let Some(alias) = alias {
        for attachment in &mut attachments {
            attachment.aliases.push(alias.clone());
            attachment.aliases.sort();
            attachment.aliases.dedup();
        }
    }
    attachments
}

fn is_declared(
    cx: &mut Context,
    spanned: &Spanned<NetworkAttachment>,
    declarations: &Declarations<'_>,
) -> bool {
    let key = &spanned.value.network;
    if key == networks::DEFAULT || declarations.networks.contains_key(key) {
        return true;
    }
    cx.undeclared(
        ErrorCode::UnknownNetwork,
        "network",
        key,
        &spanned.location,
        declarations.networks.keys(),
    );
    false
}
