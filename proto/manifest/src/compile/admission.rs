//! Admission control: finds the fields of a service that need privileges ("gated" fields).
//!
//! The check runs on the resolved spec, so no alternative syntax can bypass it. Validate, plan,
//! apply, rollback and restore all use it.

pub(super) use jaco_model::name::normalise_path;
use jaco_model::spec::{
    ContainerSpec, Hook, Isolation, Mount, MountKind, NetworkMode, Security, ServiceSpec,
    VolumeSpec,
};
use std::collections::{BTreeMap, BTreeSet};

/// The label that allows gated fields. Its value must be exactly `true`.
pub const ALLOW_LABEL: &str = "jaco.io/allow-privileged";
/// Default of `admission.bind_paths`: host directories that can be bound without privileges.
pub const DEFAULT_BIND_PATHS: [&str; 3] = ["/srv", "/mnt", "/media"];

/// Docker's default capabilities, plus `IPC_LOCK` and `SYS_NICE`.
const UNPRIVILEGED_CAPABILITIES: [&str; 16] = [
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

/// Returns true if the container has [`ALLOW_LABEL`].
pub(super) fn has_label(container: &ContainerSpec) -> bool {
    container.labels.get(ALLOW_LABEL).is_some_and(|value| value == "true")
}

/// Returns the sorted compose names of the fields of `service` that need privileges.
pub fn gated_fields(
    service: &ServiceSpec,
    volumes: &BTreeMap<String, VolumeSpec>,
    allowed_paths: &[String],
) -> Vec<String> {
    let container = &service.container;
    let resources = &container.resources;
    let hooks = |hooks: &[Hook]| hooks.iter().any(|hook| hook.privileged);
    let options = container.logging.options.values();
    let others = [
        (container.network_mode == NetworkMode::Host, "network_mode"),
        (!resources.devices.is_empty(), "devices"),
        (!resources.device_cgroup_rules.is_empty(), "device_cgroup_rules"),
        (resources.oom_score_adj.is_some_and(|score| score < 0), "oom_score_adj"),
        (resources.oom_kill_disable == Some(true), "oom_kill_disable"),
        (options.clone().any(|value| is_host_path(value)), "logging.options"),
        (hooks(&container.post_start), "post_start.privileged"),
        (hooks(&container.pre_stop), "pre_stop.privileged"),
    ];
    let gated = gated_security(&container.security).into_iter().chain(others);
    let fields = gated.filter(|(is_gated, _)| *is_gated).map(|(_, field)| field.to_owned());
    let mounts = container.mounts.iter().filter_map(|it| gated_mount(it, volumes, allowed_paths));
    Vec::from_iter(fields.chain(mounts).collect::<BTreeSet<_>>())
}

/// Returns each security field, and whether its value needs admission.
fn gated_security(security: &Security) -> [(bool, &'static str); 10] {
    let capability = |name: &String| !UNPRIVILEGED_CAPABILITIES.contains(&name.as_str());
    let option = |option: &String| {
        !matches!(
            option.as_str(),
            "no-new-privileges" | "no-new-privileges:true" | "no-new-privileges=true"
        )
    };
    [
        (security.privileged, "privileged"),
        (security.cap_add.iter().any(capability), "cap_add"),
        (security.security_opt.iter().any(option), "security_opt"),
        (security.pid == Isolation::Host, "pid"),
        (security.ipc == Isolation::Host, "ipc"),
        (security.uts_host, "uts"),
        (security.userns_host, "userns_mode"),
        (security.cgroup_host, "cgroup"),
        (security.cgroup_parent.is_some(), "cgroup_parent"),
        (security.sysctls.keys().any(|key| !is_namespaced(key)), "sysctls"),
    ]
}

/// Returns true if the sysctl affects only the container's namespaces.
fn is_namespaced(sysctl: &str) -> bool {
    ["net.", "kernel.shm", "kernel.msg", "fs.mqueue."].iter().any(|start| sysctl.starts_with(start))
        || sysctl == "kernel.sem"
}

fn is_host_path(value: &str) -> bool {
    ["/", "unix:", "unixgram:", "file:"].iter().any(|start| value.starts_with(start))
}

fn gated_mount(
    mount: &Mount,
    volumes: &BTreeMap<String, VolumeSpec>,
    allowed_paths: &[String],
) -> Option<String> {
    match &mount.kind {
        MountKind::Bind { source, .. } => {
            let allowed = is_unprivileged_bind(source, mount.read_only, allowed_paths);
            (!allowed).then(|| format!("volumes ({source})"))
        }
        MountKind::Volume { volume, .. } => {
            let options = &volumes.get(volume)?.driver_opts;
            binds_a_host_path(options).then(|| format!("volumes.{volume}.driver_opts"))
        }
        MountKind::Anonymous | MountKind::Tmpfs { .. } | MountKind::Image { .. } => None,
    }
}

pub(super) fn is_unprivileged_bind(
    source: &str,
    read_only: bool,
    allowed_paths: &[String],
) -> bool {
    // Normalise first, so that `/srv/../etc` does not pass as being under `/srv`.
    let path = normalise_path(source);
    let under = |root: &str| {
        path == root || path.strip_prefix(root).is_some_and(|rest| rest.starts_with('/'))
    };
    if read_only && READ_ONLY_PATHS.iter().any(|root| under(root)) {
        return true;
    }
    let is_protected = path == "/"
        || path.ends_with("/docker.sock")
        || PROTECTED_PATHS.iter().any(|root| under(root));
    !is_protected && allowed_paths.iter().any(|root| under(root.trim_end_matches('/')))
}

/// Returns true if these options of the `local` volume driver expose host files.
fn binds_a_host_path(options: &BTreeMap<String, String>) -> bool {
    let option = |key: &str| options.get(key).map(String::as_str).unwrap_or_default();
    let network = matches!(option("type"), "nfs" | "nfs4" | "cifs");
    let binds = option("o").split(',').any(|flag| matches!(flag.trim(), "bind" | "rbind"));
    binds || (option("device").starts_with('/') && !network)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unprivileged_binds() {
        let allowed = DEFAULT_BIND_PATHS.map(str::to_owned);
        for (source, read_only, expected) in [
            ("/srv", false, true),
            ("/srv/app/data", false, true),
            ("/srv/../etc/shadow", true, false),
            ("/srvx", false, false),
            ("/etc/localtime", true, true),
            ("/etc/localtime", false, false),
            ("/etc/ssl/certs/ca.pem", true, true),
            ("/mnt/docker.sock", false, false),
            ("/", true, false),
            ("/home/me", false, false),
        ] {
            assert_eq!(is_unprivileged_bind(source, read_only, &allowed), expected, "{source}");
        }
        let all = ["/etc".to_owned(), "/".to_owned()];
        assert!(!is_unprivileged_bind("/etc/passwd", true, &all));
        assert!(!is_unprivileged_bind("/var/run/docker.sock", true, &all));
    }

    #[test]
    fn volume_options_that_reach_the_host() {
        let options = |pairs: &[(&str, &str)]| {
            pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect()
        };
        assert!(binds_a_host_path(&options(&[("o", "rw,bind"), ("device", "x")])));
        assert!(binds_a_host_path(&options(&[("type", "none"), ("device", "/etc")])));
        assert!(!binds_a_host_path(&options(&[("type", "nfs"), ("device", "/export")])));
        assert!(!binds_a_host_path(&options(&[("type", "tmpfs"), ("device", "tmpfs")])));
    }
}
