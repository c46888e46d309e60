//! Admission control: finds the fields of a service that need privileges ("gated" fields).
//!
//! These are the fields that are listed, audited and subject to [`ALLOW_LABEL`] for every caller.
//! The check runs on the resolved spec, so no alternative syntax can bypass it. A token without the
//! privileged right is held to the stricter [`ContainerSpec::privileged_fields`].

use jaco_model::spec::{
    ContainerSpec, Hook, Mount, MountKind, NetworkMode, ServiceSpec, VolumeSpec, is_free_bind,
};
use std::collections::BTreeMap;

/// The label that allows gated fields. Its value must be exactly `true`.
pub const ALLOW_LABEL: &str = "jaco.io/allow-privileged";
/// Default of `admission.bind_paths`: host directories that can be bound without privileges.
pub const DEFAULT_BIND_PATHS: [&str; 3] = ["/srv", "/mnt", "/media"];

/// Returns true if the container has [`ALLOW_LABEL`].
pub(crate) fn has_label(container: &ContainerSpec) -> bool {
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
    let mut fields = container.security.privileged_fields();
    fields.extend(
        others.iter().filter(|(is_gated, _)| *is_gated).map(|&(_, field)| field.to_owned()),
    );
    fields.extend(
        container.mounts.iter().filter_map(|mount| gated_mount(mount, volumes, allowed_paths)),
    );
    Vec::from_iter(fields)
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
            let allowed = is_free_bind(source, mount.read_only, allowed_paths);
            (!allowed).then(|| format!("volumes ({source})"))
        }
        MountKind::Volume { volume, .. } => {
            let options = &volumes.get(volume)?.driver_opts;
            binds_a_host_path(options).then(|| format!("volumes.{volume}.driver_opts"))
        }
        MountKind::Anonymous | MountKind::Tmpfs { .. } | MountKind::Image { .. } => None,
    }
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
