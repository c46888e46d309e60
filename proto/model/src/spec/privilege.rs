//! The allow list for tokens without the privileged right: the fields and values of a service that
//! give its containers no access to their host.
//!
//! Every struct is destructured without `..`, so a new field does not compile until it is judged
//! here. A field that is bound to `_` is safe with any value. Rules that depend on other services
//! or on earlier revisions are in `actors/control/state/core/src/rules/access/privilege.rs`.

use super::{
    ContainerSpec, DeviceRequest, FileMount, Hook, Isolation, Logging, Mount, MountKind,
    NetworkMode, Resources, Security, VolumeSpec,
};
use crate::name::normalise_path;
use crate::template::{self, Expression, HOSTNAME, SLOT};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// Options that the engine sets on every tmpfs.
pub const TMPFS_DEFAULTS: [&str; 5] = ["defaults", "rw", "noexec", "nosuid", "nodev"];
/// Further options of a tmpfs, besides `size` and `mode`.
pub const TMPFS_OPTIONS: [&str; 18] = [
    "ro",
    "exec",
    "suid",
    "dev",
    "uid",
    "gid",
    "nr_inodes",
    "nr_blocks",
    "mpol",
    "noswap",
    "sync",
    "async",
    "atime",
    "noatime",
    "nodiratime",
    "relatime",
    "norelatime",
    "strictatime",
];
/// Docker's default capabilities, plus `IPC_LOCK` and `SYS_NICE`.
const CAPABILITIES: [&str; 16] = [
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "IPC_LOCK",
    "KILL",
    "MKNOD",
    "NET_BIND_SERVICE",
    "NET_RAW",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
    "SYS_NICE",
];
/// Log drivers that write to the node's own log. `syslog` does so unless an option has an address.
const LOG_DRIVERS: [&str; 5] = ["json-file", "local", "none", "journald", "syslog"];
const LOG_OPTIONS: [&str; 16] = [
    "cache-compress",
    "cache-disabled",
    "cache-max-file",
    "cache-max-size",
    "compress",
    "env",
    "env-regex",
    "labels",
    "labels-regex",
    "max-buffer-size",
    "max-file",
    "max-size",
    "mode",
    "syslog-facility",
    "syslog-format",
    "tag",
];
const GPU_CAPABILITIES: [&str; 8] =
    ["gpu", "nvidia", "compute", "compat32", "graphics", "utility", "video", "display"];
/// Placeholders whose value is never empty, and is neither `..` nor has a slash.
const NAME_PLACEHOLDERS: [&str; 5] = [SLOT, HOSTNAME, ".Node.ID", ".Task.Name", ".Task.ID"];
/// Host paths that can be bound without privileges if the mount is read-only.
const READ_ONLY_PATHS: [&str; 4] =
    ["/etc/localtime", "/etc/timezone", "/usr/share/zoneinfo", "/etc/ssl/certs"];
/// Host paths that need privileges regardless of `admission.bind_paths`.
const PROTECTED_PATHS: [&str; 11] = [
    "/proc",
    "/sys",
    "/dev",
    "/etc",
    "/root",
    "/boot",
    "/run",
    "/var/run",
    "/var/lib/jaco",
    "/var/lib/docker",
    "/usr/local/bin/jaco",
];

impl ContainerSpec {
    /// Returns the compose names of the fields that are not on the allow list.
    ///
    /// `is_allowed` decides on the source of a bind mount, and on the name of a volume, which a
    /// node may already have with other options.
    pub fn privileged_fields(
        &self,
        volumes: &BTreeMap<String, VolumeSpec>,
        is_allowed: &dyn Fn(&Mount) -> bool,
    ) -> BTreeSet<String> {
        #[rustfmt::skip]
        let ContainerSpec {
            annotations, group_add, mounts, network_mode, post_start, pre_stop, resources, security,
            logging, runtime, storage_opt, files,
            // These take effect inside the container. The daemon's own labels override `labels`.
            image: _, pull_policy: _, platform: _, command: _, entrypoint: _, environment: _,
            labels: _, user: _, working_dir: _, hostname: _, domainname: _, init: _, stdin_open: _,
            tty: _, read_only: _, healthcheck: _, stop_signal: _, stop_grace_period: _,
            // The firewall keeps the cluster's networks from the host's ports.
            networks: _, extra_hosts: _, dns: _, dns_opt: _, dns_search: _, mac_address: _,
            // Paths and options with templates are judged as if they were expanded.
            expands_mounts: _,
        } = self;
        // An upload is unpacked in a directory of its own, without devices and hard links.
        for FileMount { source: _, content: _, target: _, read_only: _ } in files {}
        let has_own_network = match network_mode {
            NetworkMode::Networks | NetworkMode::None | NetworkMode::Service(_) => true,
            NetworkMode::Host => false,
        };
        let Logging { driver, options } = logging;
        let mut fields = unsafe_fields(&[
            (annotations.is_empty(), "annotations"),
            (group_add.is_empty(), "group_add"),
            (has_own_network, "network_mode"),
            (post_start.iter().all(is_safe_hook), "post_start.privileged"),
            (pre_stop.iter().all(is_safe_hook), "pre_stop.privileged"),
            (LOG_DRIVERS.contains(&driver.as_str()), "logging.driver"),
            (
                options.keys().all(|option| LOG_OPTIONS.contains(&option.as_str())),
                "logging.options",
            ),
            (runtime.is_none(), "runtime"),
            (storage_opt.keys().all(|option| option == "size"), "storage_opt"),
        ]);
        fields.extend(security.privileged_fields());
        fields.extend(privileged_resources(resources));
        fields
            .extend(mounts.iter().filter_map(|mount| privileged_mount(mount, volumes, is_allowed)));
        fields
    }
}

impl Security {
    /// Returns the compose names of the fields that weaken the container's isolation.
    pub fn privileged_fields(&self) -> BTreeSet<String> {
        #[rustfmt::skip]
        let Security {
            privileged, cap_add, security_opt, sysctls, ipc, pid, uts_host, userns_host,
            cgroup_host, cgroup_parent, cap_drop: _,
        } = self;
        let options = ["no-new-privileges", "no-new-privileges:true", "no-new-privileges=true"];
        unsafe_fields(&[
            (!privileged, "privileged"),
            (
                cap_add.iter().all(|capability| CAPABILITIES.contains(&capability.as_str())),
                "cap_add",
            ),
            (security_opt.iter().all(|option| options.contains(&option.as_str())), "security_opt"),
            (sysctls.keys().all(|sysctl| is_namespaced(sysctl)), "sysctls"),
            (is_isolated(ipc), "ipc"),
            (is_isolated(pid), "pid"),
            (!uts_host, "uts"),
            (!userns_host, "userns_mode"),
            (!cgroup_host, "cgroup"),
            (cgroup_parent.is_none(), "cgroup_parent"),
        ])
    }
}

/// Returns the names of the fields whose flag is false.
fn unsafe_fields(fields: &[(bool, &str)]) -> BTreeSet<String> {
    fields.iter().filter(|(is_safe, _)| !is_safe).map(|(_, name)| (*name).to_owned()).collect()
}

fn is_safe_hook(hook: &Hook) -> bool {
    let Hook { privileged, command: _, user: _, working_dir: _, environment: _ } = hook;
    !privileged
}

fn is_isolated(namespace: &Isolation) -> bool {
    use Isolation::{Default, Host, None, Private, Service, Shareable};
    match namespace {
        Default | Private | Shareable | None | Service(_) => true,
        Host => false,
    }
}

/// Returns true if the sysctl affects only the container's namespaces.
fn is_namespaced(sysctl: &str) -> bool {
    ["net.", "kernel.shm", "kernel.msg", "fs.mqueue."].iter().any(|start| sysctl.starts_with(start))
        || sysctl == "kernel.sem"
}

fn privileged_resources(resources: &Resources) -> BTreeSet<String> {
    #[rustfmt::skip]
    let Resources {
        device_requests, cpu_rt_period, cpu_rt_runtime, oom_score_adj, oom_kill_disable, devices,
        device_cgroup_rules,
        // There are no quotas, so a container may as well have no limit.
        nano_cpus: _, memory: _, memory_swap: _, pids: _, reserved_cpu_milli: _, reserved_memory: _,
        reserved_generic: _, cpu_period: _, cpu_quota: _, cpu_shares: _, cpuset: _, shm_size: _,
        ulimits: _, blkio: _,
    } = resources;
    unsafe_fields(&[
        (devices.is_empty() && device_requests.iter().all(is_gpu), "devices"),
        (device_cgroup_rules.is_empty(), "device_cgroup_rules"),
        // The engine writes these to the parent cgroups too.
        (cpu_rt_period.unwrap_or(0) == 0, "cpu_rt_period"),
        (cpu_rt_runtime.unwrap_or(0) == 0, "cpu_rt_runtime"),
        (oom_score_adj.unwrap_or(0) >= 0, "oom_score_adj"),
        (*oom_kill_disable != Some(true), "oom_kill_disable"),
    ])
}

fn is_gpu(request: &DeviceRequest) -> bool {
    let DeviceRequest { driver, capabilities, options, count: _, device_ids: _ } = request;
    matches!(driver.as_deref(), None | Some("nvidia" | "amd"))
        && capabilities.iter().all(|capability| GPU_CAPABILITIES.contains(&capability.as_str()))
        && options.is_empty()
}

fn privileged_mount(
    mount: &Mount,
    volumes: &BTreeMap<String, VolumeSpec>,
    is_allowed: &dyn Fn(&Mount) -> bool,
) -> Option<String> {
    let Mount { kind, read_only, target: _ } = mount;
    match kind {
        MountKind::Bind {
            source,
            propagation,
            recursive,
            selinux,
            create_host_path: _,
            observed: _,
        } => {
            let is_safe = is_plain_path(source)
                && propagation
                    .as_ref()
                    .is_none_or(|mode| mode.ends_with("private") || mode.ends_with("slave"))
                && !(*read_only && recursive.as_deref() == Some("writable"))
                // Relabelling changes the host's files, even through a read-only mount.
                && !(selinux.is_some() && is_under_any(source, &READ_ONLY_PATHS));
            (!is_safe || !is_allowed(mount)).then(|| format!("volumes ({source})"))
        }
        // The engine keeps a subpath inside its volume or image.
        MountKind::Volume { volume: key, no_copy: _, subpath: _ } => {
            #[rustfmt::skip]
            let VolumeSpec {
                external, driver, driver_opts,
                name: _, adopted_from: _, adopted_slots: _, labels: _, per_replica: _, shared: _,
                shared_by_project: _, recreate_after: _,
            } = volumes.get(key)?;
            let field = privileged_volume_field(driver, driver_opts);
            let name = if *external { "external" } else { "name" };
            let field = field.or_else(|| (!is_allowed(mount)).then_some(name));
            field.map(|field| format!("volumes.{key}.{field}"))
        }
        MountKind::Tmpfs { options, size: _, mode: _ } => {
            (!options.iter().all(|option| is_tmpfs_option(option))).then(|| "tmpfs".to_owned())
        }
        MountKind::Anonymous | MountKind::Image { image: _, subpath: _ } => None,
    }
}

/// Returns the field by which a volume is more than a directory of the engine or a tmpfs.
pub fn privileged_volume_field(
    driver: &str,
    options: &BTreeMap<String, String>,
) -> Option<&'static str> {
    let is_tmpfs = |(key, value): (&String, &String)| match key.as_str() {
        "type" | "device" => value == "tmpfs",
        "o" => value.split(',').all(is_tmpfs_option),
        _ => false,
    };
    match driver {
        "local" => (!options.iter().all(is_tmpfs)).then_some("driver_opts"),
        _ => Some("driver"),
    }
}

fn is_tmpfs_option(option: &str) -> bool {
    let name = option.split('=').next().unwrap_or_default();
    let known = [&TMPFS_DEFAULTS[..], &TMPFS_OPTIONS, &["size", "mode"]];
    // A template could expand to a further option.
    known.iter().any(|names| names.contains(&name)) && !option.contains([',', '{'])
}

/// Returns true if the path has no `..`, and none of its templates can add one.
fn is_plain_path(path: &str) -> bool {
    let is_name = |action: &template::Action<'_>| match &action.expression {
        Expression::Placeholder(name) => NAME_PLACEHOLDERS.contains(&name.as_str()),
        Expression::Braces(_) | Expression::Other => false,
    };
    path.split('/').all(|part| part != "..") && template::actions(path).iter().all(is_name)
}

/// Returns true if a host path can be bound without privileges, given `admission.bind_paths`.
pub fn is_free_bind(source: &str, read_only: bool, free_paths: &[String]) -> bool {
    // Normalise first, so that `/srv/../etc` does not pass as being under `/srv`.
    let path = normalise_path(source);
    if read_only && is_under_any(&path, &READ_ONLY_PATHS) {
        return true;
    }
    let is_protected =
        path == "/" || path.ends_with("/docker.sock") || is_under_any(&path, &PROTECTED_PATHS);
    !is_protected && free_paths.iter().any(|root| Path::new(&path).starts_with(root))
}

fn is_under_any(path: &str, roots: &[&str]) -> bool {
    roots.iter().any(|root| Path::new(path).starts_with(root))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn free_binds() {
        let free = ["/srv".to_owned(), "/mnt/".to_owned()];
        for (source, read_only, expected) in [
            ("/srv", false, true),
            ("/srv/app/data", false, true),
            ("/mnt/disk", false, true),
            ("/srv/../etc/shadow", true, false),
            ("/srvx", false, false),
            ("/etc/localtime", true, true),
            ("/etc/localtime", false, false),
            ("/etc/ssl/certs/ca.pem", true, true),
            ("/mnt/docker.sock", false, false),
            ("/", true, false),
            ("/home/me", false, false),
        ] {
            assert_eq!(is_free_bind(source, read_only, &free), expected, "{source}");
        }
        let all = ["/etc".to_owned(), "/".to_owned()];
        assert!(!is_free_bind("/etc/passwd", true, &all));
        assert!(!is_free_bind("/var/run/docker.sock", true, &all));
    }
}
