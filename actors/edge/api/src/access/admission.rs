//! Admission rules that limit a manifest's access to the hosts.

use jaco_api_core::AdmissionRules;
use jaco_model::spec::{DeploymentSpec, MountKind};
use jaco_model::{ErrorCode, Fault};
use std::path::{Path, PathBuf};

/// The settings under `admission`, and the daemon's own paths.
#[derive(Clone, Debug, Default)]
pub struct Admission {
    /// Host directories that a service may bind without counting as privileged.
    pub bind_paths: Vec<String>,
    /// A privileged service needs the label `jaco.io/allow-privileged`.
    pub requires_label: bool,
    /// The data directory and the socket, which no service may mount.
    pub own_paths: Vec<PathBuf>,
}

impl Admission {
    pub(crate) fn rules(&self) -> AdmissionRules {
        AdmissionRules { bind_paths: self.bind_paths.clone(), requires_label: self.requires_label }
    }

    /// Rejects mounts of the daemon's own paths, following this host's symlinks. This only guards
    /// against mistakes: an administrator can still mount a parent directory.
    pub(crate) fn check_mounts(&self, spec: &DeploymentSpec) -> Result<(), Fault> {
        let own: Vec<PathBuf> =
            self.own_paths.iter().map(|path| jaco_kit::real_path(path)).collect();
        for service in spec.services.values() {
            let mut sources =
                service.container.mounts.iter().filter_map(|mount| match &mount.kind {
                    MountKind::Bind { source, .. } => Some(source),
                    MountKind::Volume { volume, .. } => {
                        // The `local` driver can bind a host directory through `device`.
                        spec.volumes.get(volume)?.driver_opts.get("device")
                    }
                    MountKind::Anonymous | MountKind::Tmpfs { .. } | MountKind::Image { .. } => {
                        None
                    }
                });
            let is_own = |source: &&String| {
                source.starts_with('/')
                    && own.iter().any(|own| jaco_kit::real_path(Path::new(source)).starts_with(own))
            };
            if let Some(source) = sources.find(is_own) {
                let message = format!(
                    "service {} mounts {source}, which holds the daemon's own data, keys or socket",
                    service.name
                );
                return Err(Fault::new(ErrorCode::Forbidden, message)
                    .with_service(&service.name)
                    .with("hint", "mount another directory"));
            }
        }
        Ok(())
    }
}
