//! The cluster that a manifest is compiled for, and the defaults that depend on it.

use super::PathKind;
use super::cx::{Cx, Place};
use super::deploy::default_restart;
use super::service::Draft;
use crate::Problem;
use jaco_model::entity::Node;
use jaco_model::spec::{BoundPath, DeploymentSpec, MountKind, RestartCondition};
use jaco_model::{ErrorCode, NodeName, level};
use std::collections::{BTreeMap, BTreeSet};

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
    /// The paths that the newest revision with any has bound in place.
    pub bound: BTreeMap<&'a String, &'a BoundPath>,
    /// All members.
    pub nodes: Vec<&'a Node>,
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
            bound: BTreeMap::new(),
            nodes: Vec::new(),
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
    pub(super) fn settle_defaults(
        &self,
        cx: &mut Cx,
        draft: &mut Draft,
        look: Option<&dyn Fn(&str) -> PathKind>,
    ) {
        let running = self.current.and_then(|spec| spec.services.get(&draft.name));
        // A worker that ends after some jobs may rely on the default that it was deployed with.
        let restarts_always =
            running.is_some_and(|it| it.restart.condition == RestartCondition::Any);
        if self.is_current() && draft.may_complete && !restarts_always {
            draft.restart.get_or_insert_with(|| default_restart(RestartCondition::UnlessCompleted));
        }
        for spot in &mut draft.mounts {
            let target = &spot.value.mount.target;
            let before =
                running.and_then(|it| it.container.mounts.iter().find(|it| it.target == *target));
            match &mut spot.value.mount.kind {
                MountKind::Bind { source, create_host_path, .. }
                    if spot.value.creates_by_default =>
                {
                    let path = spot.value.project_path.as_ref();
                    *create_host_path = match before.map(|it| &it.kind) {
                        _ if !self.is_current() => false,
                        // No container is replaced for this default.
                        Some(MountKind::Bind { source: old, create_host_path, .. })
                            if !self.rebinds
                                && path.map_or(old == source, |it| self.bound.contains_key(it)) =>
                        {
                            *create_host_path
                        }
                        // A path with content must not turn up empty on another node.
                        _ => {
                            draft.deploy.is_global() && path.is_none()
                                || !look.is_some_and(|look| {
                                    matches!(
                                        look(path.unwrap_or(source)),
                                        PathKind::File(_) | PathKind::NonEmptyDir
                                    )
                                })
                        }
                    };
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
