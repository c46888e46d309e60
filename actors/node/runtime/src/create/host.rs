//! Builds a container's `HostConfig`: resources, security, namespaces and logging.

use super::network::NetworkRequest;
use super::{Translation, Unsupported, hash_map, map_unless_empty, mounts, unless_empty};
use bollard::models::{
    DeviceMapping, DeviceRequest, HostConfig, HostConfigCgroupnsModeEnum, HostConfigLogConfig,
    ResourcesBlkioWeightDevice, ResourcesUlimits, RestartPolicy, RestartPolicyNameEnum,
    ThrottleDevice,
};
use jaco_model::spec::{
    BlkioDevice, BlkioLimits, ContainerSpec, Isolation, NetworkMode, Resources, Security,
};
use jaco_runtime_core::ContainerPlan;

/// The engine rejects smaller soft limits.
const SMALLEST_RESERVATION: u64 = 6 * 1024 * 1024;

/// The capabilities that Docker gives to each container.
const DEFAULT_CAPABILITIES: [&str; 14] = [
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "MKNOD",
    "NET_BIND_SERVICE",
    "NET_RAW",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
];

const NO_NEW_PRIVILEGES: [&str; 3] =
    ["no-new-privileges", "no-new-privileges:true", "no-new-privileges=true"];

pub(super) fn host_config(
    translation: &mut Translation,
    plan: &ContainerPlan,
    spec: &ContainerSpec,
    network: &NetworkRequest,
) -> Result<HostConfig, Unsupported> {
    let mounts = mounts::mounts(translation, &plan.mounts)?;
    let has_annotations = !spec.annotations.is_empty() && translation.supports(43, "annotations");
    let mut host = HostConfig {
        annotations: if has_annotations { Some(hash_map(&spec.annotations)) } else { None },
        init: spec.init,
        readonly_rootfs: Some(spec.read_only),
        group_add: unless_empty(&spec.group_add),
        mounts: unless_empty(&mounts.mounts),
        binds: unless_empty(&mounts.binds),
        tmpfs: map_unless_empty(&mounts.tmpfs),
        network_mode: Some(network.mode.clone()),
        port_bindings: network.bindings.clone(),
        log_config: Some(HostConfigLogConfig {
            typ: Some(spec.logging.driver.clone()),
            config: Some(hash_map(&spec.logging.options)),
        }),
        // The core handles restarts, so that it can count, delay and report them.
        restart_policy: Some(RestartPolicy {
            name: Some(RestartPolicyNameEnum::NO),
            maximum_retry_count: None,
        }),
        runtime: spec.runtime.clone(),
        storage_opt: map_unless_empty(&spec.storage_opt),
        ..HostConfig::default()
    };
    if !matches!(spec.network_mode, NetworkMode::Service(_)) {
        host.extra_hosts = unless_empty(&spec.extra_hosts);
        host.dns = plan
            .name_server
            .map(|server| vec![server.to_string()])
            .or_else(|| unless_empty(&spec.dns));
        host.dns_options = unless_empty(&spec.dns_opt);
        host.dns_search = unless_empty(&spec.dns_search);
    }
    set_resources(&mut host, &spec.resources);
    set_security(&mut host, &spec.security);
    set_namespaces(&mut host, plan, &spec.security)?;
    if plan.endpoints.len() > 1 {
        // Replies follow the default route, which may use another network than the request.
        // Containers inherit the host's `rp_filter`, and strict mode would drop such traffic.
        let loose = ("net.ipv4.conf.all.rp_filter".to_owned(), "2".to_owned());
        host.sysctls.get_or_insert_default().entry(loose.0).or_insert(loose.1);
    }
    Ok(host)
}

/// Adds the limits and restrictions of a service, but no privilege beyond Docker's defaults.
pub(crate) fn with_restrictions(host: HostConfig, spec: &ContainerSpec) -> HostConfig {
    let ContainerSpec { resources, security, .. } = spec;
    let mut added = security.cap_add.clone();
    added.retain(|name| DEFAULT_CAPABILITIES.contains(&name.as_str()));
    let mut options = security.security_opt.clone();
    options.retain(|option| NO_NEW_PRIVILEGES.contains(&option.as_str()));
    HostConfig {
        memory: resources.memory,
        memory_swap: resources.memory_swap,
        nano_cpus: resources.nano_cpus,
        cpu_period: resources.cpu_period,
        cpu_quota: resources.cpu_quota,
        cpuset_cpus: resources.cpuset.clone(),
        pids_limit: resources.pids,
        shm_size: resources.shm_size,
        cap_add: unless_empty(&added),
        cap_drop: unless_empty(&dropped_capabilities(security)),
        security_opt: unless_empty(&options),
        ..host
    }
}

fn set_resources(host: &mut HostConfig, resources: &Resources) {
    let reserved = Some(resources.reserved_memory).filter(|bytes| *bytes >= SMALLEST_RESERVATION);
    host.nano_cpus = resources.nano_cpus;
    host.memory = resources.memory;
    host.memory_swap = resources.memory_swap;
    host.memory_reservation = reserved.and_then(|bytes| i64::try_from(bytes).ok());
    host.pids_limit = resources.pids;
    host.cpu_period = resources.cpu_period;
    host.cpu_quota = resources.cpu_quota;
    host.cpu_realtime_period = resources.cpu_rt_period;
    host.cpu_realtime_runtime = resources.cpu_rt_runtime;
    host.cpu_shares = resources.cpu_shares;
    host.cpuset_cpus = resources.cpuset.clone();
    host.shm_size = resources.shm_size;
    host.oom_score_adj = resources.oom_score_adj;
    host.oom_kill_disable = resources.oom_kill_disable;
    host.device_cgroup_rules = unless_empty(&resources.device_cgroup_rules);
    let ulimits = resources.ulimits.iter().map(|limit| ResourcesUlimits {
        name: Some(limit.name.clone()),
        soft: Some(limit.soft),
        hard: Some(limit.hard),
    });
    host.ulimits = unless_empty(&ulimits.collect::<Vec<_>>());
    let devices = resources.devices.iter().map(|device| DeviceMapping {
        path_on_host: Some(device.source.clone()),
        path_in_container: Some(device.target.clone()),
        cgroup_permissions: Some(device.permissions.clone()),
    });
    host.devices = unless_empty(&devices.collect::<Vec<_>>());
    let requests = resources.device_requests.iter().map(|request| DeviceRequest {
        driver: request.driver.clone(),
        count: request.count,
        device_ids: unless_empty(&request.device_ids),
        // The engine accepts alternative sets of capabilities; compose has a single set.
        capabilities: Some(vec![request.capabilities.clone()]),
        options: map_unless_empty(&request.options),
    });
    host.device_requests = unless_empty(&requests.collect::<Vec<_>>());
    if let Some(blkio) = &resources.blkio {
        set_blkio(host, blkio);
    }
}

fn set_blkio(host: &mut HostConfig, blkio: &BlkioLimits) {
    let throttle = |devices: &[BlkioDevice]| {
        let devices = devices.iter().map(|device| ThrottleDevice {
            path: Some(device.path.clone()),
            rate: Some(i64::try_from(device.value).unwrap_or(i64::MAX)),
        });
        unless_empty(&devices.collect::<Vec<_>>())
    };
    let weights = blkio.weight_device.iter().map(|device| ResourcesBlkioWeightDevice {
        path: Some(device.path.clone()),
        weight: usize::try_from(device.value).ok(),
    });
    host.blkio_weight = blkio.weight;
    host.blkio_weight_device = unless_empty(&weights.collect::<Vec<_>>());
    host.blkio_device_read_bps = throttle(&blkio.device_read_bps);
    host.blkio_device_write_bps = throttle(&blkio.device_write_bps);
    host.blkio_device_read_iops = throttle(&blkio.device_read_iops);
    host.blkio_device_write_iops = throttle(&blkio.device_write_iops);
}

fn set_security(host: &mut HostConfig, security: &Security) {
    host.privileged = Some(security.privileged);
    host.cap_add = unless_empty(&security.cap_add);
    host.cap_drop = unless_empty(&dropped_capabilities(security));
    // The engine does not know this option; Docker's own clients translate it.
    let (unconfined, options): (Vec<_>, Vec<_>) = security
        .security_opt
        .iter()
        .cloned()
        .partition(|option| option.replace(':', "=") == "systempaths=unconfined");
    host.security_opt = unless_empty(&options);
    if !unconfined.is_empty() {
        host.masked_paths = Some(Vec::new());
        host.readonly_paths = Some(Vec::new());
    }
    host.sysctls = map_unless_empty(&security.sysctls);
    host.cgroup_parent = security.cgroup_parent.clone();
}

/// The user's `cap_drop` plus `NET_RAW`, with which a container could spoof its neighbours'
/// addresses. `cap_add` or `privileged` keeps the capability.
fn dropped_capabilities(security: &Security) -> Vec<String> {
    let is_raw = |name: &String| {
        let name = name.to_ascii_uppercase();
        ["NET_RAW", "ALL"].contains(&name.strip_prefix("CAP_").unwrap_or(&name))
    };
    let mut dropped_capabilities = security.cap_drop.clone();
    let settled = security.cap_add.iter().chain(&dropped_capabilities).any(is_raw);
    if !settled && !security.privileged {
        dropped_capabilities.push("NET_RAW".to_owned());
    }
    dropped_capabilities
}

fn set_namespaces(
    host: &mut HostConfig,
    plan: &ContainerPlan,
    security: &Security,
) -> Result<(), Unsupported> {
    host.ipc_mode = match &security.ipc {
        Isolation::Default => None,
        Isolation::Private => Some("private".to_owned()),
        Isolation::Shareable => Some("shareable".to_owned()),
        Isolation::None => Some("none".to_owned()),
        Isolation::Host => Some("host".to_owned()),
        Isolation::Service(_) => Some(container_mode(plan.ipc_of.as_ref(), "ipc: service")?),
    };
    // The engine supports only `host` and `container:<id>`. The default is a private namespace.
    host.pid_mode = match &security.pid {
        Isolation::Default | Isolation::Private | Isolation::Shareable | Isolation::None => None,
        Isolation::Host => Some("host".to_owned()),
        Isolation::Service(_) => Some(container_mode(plan.pid_of.as_ref(), "pid: service")?),
    };
    if security.uts_host {
        host.uts_mode = Some("host".to_owned());
    }
    if security.userns_host {
        host.userns_mode = Some("host".to_owned());
    }
    if security.cgroup_host {
        host.cgroupns_mode = Some(HostConfigCgroupnsModeEnum::HOST);
    }
    Ok(())
}

/// `container:<id>`.
pub(super) fn container_mode(
    container: Option<&String>,
    field: &'static str,
) -> Result<String, Unsupported> {
    let container = container.ok_or(Unsupported::MissingNamespaceHost(field))?;
    Ok(format!("container:{container}"))
}
