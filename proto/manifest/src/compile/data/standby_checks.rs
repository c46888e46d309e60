//! Checks `standby` against the data of its service, as far as the files alone decide.
//!
//! The anonymous volumes of images and the counts of `jaco scale` are checked when the state is known.

use super::backup_checks::saved_targets;
use super::{exclude, postgres_checks};
use crate::Reason;
use crate::compile::decode::context::{Context, Location, Spanned};
use crate::compile::deploy::service_index::Services;
use jaco_model::data::{self, CopyObstacle, DataUse, Declaration, declared_data};
use jaco_model::spec::{Capture, DeploymentSpec, ServiceMode, ServiceSpec, StandbySpec};

/// Reports each standby that cannot work.
pub(crate) fn check(cx: &mut Context, spec: &DeploymentSpec, services: &Services<'_>) {
    if spec.services.values().all(|service| service.standby.is_none()) {
        return;
    }
    for members in data::groups(spec) {
        let drafts = members.iter().filter_map(|member| services.enabled(&member.name));
        let mut keys = drafts.filter_map(|draft| Some((draft, draft.options.standby.as_ref()?)));
        let Some((first, standby)) = keys.next() else { continue };
        for (second, key) in keys {
            let message = format!(
                "{} shares its data with {}, and one standby covers both; set standby on only one \
                 of them",
                second.name, first.name
            );
            cx.fail(&key.location, Reason::Conflict, message);
        }
        let uses = Vec::from_iter(members.iter().flat_map(|member| declared_data(spec, member)));
        let group = Group { members: &members, uses, location: &standby.location };
        group.check_mounts(cx);
        group.check_single_place(cx);
        group.check_recreated_volumes(cx);
        group.check_capture(cx, &standby.value);
        postgres_checks::check_sync(cx, spec, &members, standby);
        check_patterns(cx, spec, &members, standby);
    }
}

/// Compares `exclude` with the mounts of a group.
pub(super) fn check_patterns(
    cx: &mut Context,
    spec: &DeploymentSpec,
    members: &[&ServiceSpec],
    standby: &Spanned<StandbySpec>,
) {
    let targets = saved_targets(spec, members);
    for (index, pattern) in standby.value.exclude.iter().enumerate() {
        let path = format!("{}.exclude[{index}]", standby.location.path);
        let location = Location { at: standby.location.at, path };
        exclude::check(cx, pattern, &location, &targets, exclude::EMPTY_STANDBY);
    }
}

/// A data group with a standby.
struct Group<'a> {
    members: &'a [&'a ServiceSpec],
    uses: Vec<DataUse<'a>>,
    /// The place of the key.
    location: &'a Location,
}

impl Group<'_> {
    /// Rejects the mounts that cannot move. A standby would look whole without their data.
    fn check_mounts(&self, cx: &mut Context) {
        let parts = Vec::from_iter(self.parts().map(|part| &part.source));
        for used in &self.uses {
            let Some(obstacle) = CopyObstacle::of_mount(used, &parts) else { continue };
            let message = format!(
                "a standby cannot have {} of {}, which {}; {}",
                used.target,
                used.service.name,
                obstacle.describe(),
                remedy(obstacle)
            );
            cx.fail(self.location, Reason::Conflict, message);
        }
    }

    fn parts(&self) -> impl Iterator<Item = &DataUse<'_>> {
        self.uses.iter().filter(|used| used.is_part())
    }

    /// Rejects services that have data in several places. An old copy of one member harms a cluster
    /// of databases.
    fn check_single_place(&self, cx: &mut Context) {
        for member in self.members {
            let reason = match member.mode {
                ServiceMode::Global => "runs on every node".to_owned(),
                ServiceMode::Replicated { replicas } if replicas > 1 && self.is_divided(member) => {
                    format!("has {replicas} replicas, which may each have their own data")
                }
                ServiceMode::Replicated { .. } => continue,
            };
            let message = format!(
                "a standby needs the data in one place, but {} {reason}; run one replica, set \
                 `shared: true` on a volume that the replicas may write together, or \
                 remove standby and let the database replicate itself",
                member.name
            );
            cx.fail(self.location, Reason::Conflict, message);
        }
    }

    /// Returns true if the replicas of a member may have different volumes. Those of a member with
    /// only host directories are on one node if its placement says so.
    fn is_divided(&self, member: &ServiceSpec) -> bool {
        let has_shared_volume = self.parts().any(
            |part| matches!(part.declaration, Declaration::Volume(_, volume) if volume.shared),
        );
        let mut own = self.parts().filter(|part| part.service.name == member.name);
        own.any(|part| match part.declaration {
            Declaration::Volume(_, volume) => volume.per_replica || !has_shared_volume,
            Declaration::Anonymous => true,
            Declaration::Bind(_) | Declaration::Upload(_) => false,
        })
    }

    fn check_recreated_volumes(&self, cx: &mut Context) {
        for part in self.parts() {
            if let Declaration::Volume(key, volume) = part.declaration
                && volume.recreate_after.is_some()
            {
                let message = format!(
                    "the volume {key} has on_node_loss: recreate, which starts {} with an empty \
                     volume instead of the standby; remove one of the two keys",
                    part.service.name
                );
                cx.fail(self.location, Reason::Conflict, message);
            }
        }
    }

    /// A group uses the `capture` of the first member that has one.
    fn check_capture(&self, cx: &mut Context, standby: &StandbySpec) {
        // `sync` refuses these captures altogether.
        if standby.is_sync() {
            return;
        }
        match self.members.iter().find_map(|member| member.capture.as_ref()) {
            Some(Capture::Stop { .. }) if standby.every.is_none() => {
                let message = "with capture: stop, each refresh stops the service; say how often \
                               that may happen, as in standby: {every: 6h}";
                cx.fail(self.location, Reason::Required, message);
            }
            Some(Capture::Live) => {
                let message = "with capture: live, the files of the standby are not of one \
                               instant, so a database may not start on them, and a busy \
                               PostgreSQL gets no standby; remove capture unless the files are \
                               independent";
                cx.warn(self.location, message);
            }
            Some(
                Capture::Pause { .. }
                | Capture::Stop { .. }
                | Capture::Tar { .. }
                | Capture::Postgres,
            )
            | None => {}
        }
    }
}

pub(super) const fn remedy(obstacle: CopyObstacle) -> &'static str {
    match obstacle {
        CopyObstacle::ExternalVolume => "use a volume that JACO creates",
        CopyObstacle::Device => "use a volume without a device",
        CopyObstacle::BroadDirectory | CopyObstacle::SystemDirectory => {
            "mount a directory of the service's own, or mount it read-only"
        }
        CopyObstacle::SingleFile => "mount the directory above it, or mount it read-only",
    }
}
