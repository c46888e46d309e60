//! The cluster that a manifest is compiled for, and the defaults that depend on it.

use super::cx::{Cx, Place};
use super::deploy::default_restart;
use super::service::Draft;
use crate::Problem;
use jaco_model::spec::{DeploymentSpec, Mount, MountKind, RestartCondition};
use jaco_model::{ErrorCode, NodeName, level};
use std::collections::BTreeSet;

/// Facts of the cluster. The default is a new one that the project's directory is not on.
#[derive(Clone, Debug)]
pub struct Site<'a> {
    /// Its feature level.
    pub level: u32,
    /// The project's directory, if a node has it.
    pub directory: Option<&'a str>,
    /// That node.
    pub node: Option<NodeName>,
    /// The deployment's current revision.
    pub current: Option<&'a DeploymentSpec>,
    /// The keys of the volumes that the deployment has or had.
    pub volumes: BTreeSet<String>,
    /// Paths are bound in `directory` even if the current revision has them elsewhere.
    pub rebinds: bool,
}

impl Default for Site<'_> {
    fn default() -> Self {
        Site {
            level: level::NEWEST,
            directory: None,
            node: None,
            current: None,
            volumes: BTreeSet::new(),
            rebinds: false,
        }
    }
}

impl Site<'_> {
    pub(super) fn is_current(&self) -> bool {
        self.level >= level::COMPOSE
    }

    /// Refuses a feature that older members cannot run. Returns whether it may be used.
    pub(super) fn require_level(&self, cx: &mut Cx, place: &Place, feature: &str) -> bool {
        if !self.is_current() {
            let (needed, version) = (level::COMPOSE, level::first_version(level::COMPOSE));
            let message = format!(
                "{feature} needs feature level {needed}; when all members run {version}: jaco cluster feature raise"
            );
            cx.push(Problem::new(ErrorCode::VersionSkew, place.at, &place.path, message));
        }
        self.is_current()
    }

    /// Settles the defaults that differ between feature levels: all members must compile a file alike.
    pub(super) fn settle_defaults(&self, cx: &mut Cx, draft: &mut Draft) {
        if self.is_current() && draft.may_complete {
            draft.restart.get_or_insert_with(|| default_restart(RestartCondition::UnlessCompleted));
        }
        let running = self.current.and_then(|spec| spec.services.get(&draft.name));
        for spot in &mut draft.mounts {
            match &mut spot.value.mount.kind {
                MountKind::Bind { source, create_host_path, .. }
                    if spot.value.creates_by_default =>
                {
                    // A container that runs has its directory, and is not replaced for this default.
                    let is_same = |it: &Mount| matches!(&it.kind, MountKind::Bind { source: old, create_host_path: false, .. } if old == source);
                    *create_host_path = self.is_current()
                        && !running.is_some_and(|it| it.container.mounts.iter().any(is_same));
                }
                MountKind::Tmpfs { options, .. } if !self.is_current() && !options.is_empty() => {
                    let options = std::mem::take(options).join(",");
                    cx.warn(
                        &spot.place,
                        format!("ignored below feature level {}: {options}", level::COMPOSE),
                    );
                }
                _ => {}
            }
        }
    }
}
