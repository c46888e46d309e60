//! The privileged right: the changes that a token without it may make.
//!
//! A service is privileged if it has a field outside the allow list of
//! [`ContainerSpec::privileged_fields`], or shares a namespace with one that has. Such a token may
//! keep or remove a privileged service, but not add or change one. It also gives no service data
//! that is worth the right: a project path, or write access to what a privileged service mounts.
//!
//! Only the new revision is admitted. Stored ones are judged to find out what it changes.
//!
//! Tested by `actors/edge/api/src/deploy/apply/privilege_tests.rs`.
//!
//! [`ContainerSpec::privileged_fields`]: jaco_model::spec::ContainerSpec::privileged_fields

mod backup;
mod data;
mod difference;
mod timing;

use crate::State;
use crate::apply::replay;
use data::Access;
use jaco_model::data::Declaration;
use jaco_model::entity::{ImagePin, ObjectKey, RevisionRecord, RolloutState};
use jaco_model::spec::{
    DeploymentSpec, FileMount, Isolation, Mount, MountKind, NetworkMode, ServiceSpec, VolumeSpec,
    is_free_bind, privileged_volume_field,
};
use jaco_model::{ErrorCode, Fault, ServiceName};
use std::collections::{BTreeMap, BTreeSet};

/// The cluster setting with the host directories that any token may bind.
const BIND_PATHS: &str = "admission.bind_paths";
/// The most services, and fields of one service, that an error names.
const NAMED_MAX: usize = 20;

/// The privileged fields of each service that has any.
type Privileges<'a> = BTreeMap<&'a ServiceName, BTreeSet<String>>;

/// A revision that a caller wants to make current.
#[derive(Clone, Copy, Debug)]
pub struct Candidate<'a> {
    pub spec: &'a DeploymentSpec,
    /// `None` until the images are pinned.
    pub images: Option<&'a BTreeMap<ServiceName, ImagePin>>,
    /// The volumes that some node has with a privileged driver or options.
    pub privileged_volumes: &'a BTreeSet<String>,
}

impl State {
    /// Rejects a revision that needs the privileged right.
    pub fn check_unprivileged(&self, new: Candidate<'_>) -> Result<(), Fault> {
        let refused = self.privileged_refusals(new);
        let hint = if refused.iter().all(|refusal| refusal.change == difference::IMAGE) {
            "`jaco apply --resolve-image changed` keeps the deployed image"
        } else {
            "remove these fields, or leave the service as it is deployed"
        };
        // A revision may come from a follow, which has no token.
        let hint = format!("{hint}; or have an admin grant the right with --allow-privileged");
        refuse_for("this revision", &refused, &hint)
    }

    /// Returns all changes of a revision that need the privileged right, in the words of the refusal.
    /// That names only the first fields of a service, so the others get further items.
    pub fn privileged_changes(&self, new: Candidate<'_>) -> Vec<String> {
        self.privileged_refusals(new).iter().flat_map(Refusal::describe).collect()
    }

    fn privileged_refusals(&self, new: Candidate<'_>) -> Vec<Refusal> {
        let judge = Judge::new(self, new.privileged_volumes);
        let current = self.current(&new.spec.name).map(AsRef::as_ref);
        let kept = current.map(|record| judge.project_paths(&record.spec)).unwrap_or_default();
        let mut privileges = judge.privileges(new.spec, &kept);
        let granted =
            current.map(|record| judge.unprivileged_access(record, &kept)).unwrap_or_default();
        let mut refused = backup::added_standbys(self, new.spec, |service| {
            privileges.get(&service.name).cloned().unwrap_or_default()
        });
        for service @ ServiceSpec { name, .. } in new.spec.all_services() {
            let mut change = difference::of(current, new, service);
            if change.is_none() && !self.predates(replay::PRIVILEGED_TIMING) {
                let old = current.and_then(|record| record.spec.runnable(name.as_str()));
                change = old.and_then(|old| timing::difference(service, old));
            }
            let change = change.or_else(|| backup::project_change(self, new.spec, service));
            let Some(change) = change else { continue };
            let fields = privileges.remove(name).unwrap_or_else(|| {
                let wanted = Access::of(new.spec, service, current);
                wanted.iter().filter_map(|access| judge.lacking_grant(access, &granted)).collect()
            });
            if !fields.is_empty() {
                refused.push(Refusal { service: name.to_string(), change, fields });
            }
        }
        refused.extend(backup::added_directories(self, new.spec));
        refused
    }

    /// Rejects a new value for a secret or config that a privileged service mounts. With
    /// `revokes`, the value also enters the earlier revisions.
    pub fn check_unprivileged_object(&self, key: &ObjectKey, revokes: bool) -> Result<(), Fault> {
        let no_volumes = BTreeSet::new();
        let judge = Judge::new(self, &no_volumes);
        let is_mount = |file: &FileMount| {
            file.source
                .external()
                .is_some_and(|external| external.kind == key.kind && external.name == key.name)
        };
        // A new object shadows the cluster's, or takes the place of a removed one.
        let is_new = !self.objects.contains_key(key);
        let mut refused = BTreeMap::new();
        for record in self.revisions.values().filter(|record| revokes || is_live(self, record)) {
            let spec = &*record.spec;
            let is_visible = key.deployment.as_ref().is_none_or(|owner| *owner == spec.name);
            if !(is_visible && spec.files().any(is_mount) && (is_new || self.uses(spec, key))) {
                continue;
            }
            for (name, fields) in judge.privileges(spec, &judge.project_paths(spec)) {
                if spec
                    .runnable(name.as_str())
                    .is_some_and(|service| service.container.files.iter().any(is_mount))
                {
                    refused.insert(format!("{}/{name}", spec.name), fields);
                }
            }
        }
        let refusal = |(service, fields)| Refusal { service, change: "change a file of", fields };
        let hint = format!("leave {} {} as it is", key.kind, key.name);
        refuse(&refused.into_iter().map(refusal).collect::<Vec<_>>(), &hint)
    }

    /// Rejects a session with a container of a privileged service.
    pub fn check_unprivileged_session(
        &self,
        spec: &DeploymentSpec,
        service: &ServiceName,
        privileged_volumes: &BTreeSet<String>,
    ) -> Result<(), Fault> {
        let judge = Judge::new(self, privileged_volumes);
        let fields = judge.privileges(spec, &judge.project_paths(spec)).remove(service);
        let refusal = |fields| Refusal { service: service.to_string(), change: "enter", fields };
        refuse(fields.map(refusal).as_slice(), "use the node's socket or SSH")
    }
}

/// A change to one service that needs the right.
struct Refusal {
    service: String,
    /// A verb phrase whose object is the service.
    change: &'static str,
    fields: BTreeSet<String>,
}

impl Refusal {
    /// Returns phrases such as `add service web with cap_add`, each with a limited number of fields.
    fn describe(&self) -> Vec<String> {
        let fields = Vec::from_iter(self.fields.iter().map(String::as_str));
        let phrase = |some: &[&str]| {
            format!("{} service {} with {}", self.change, self.service, some.join(", "))
        };
        fields.chunks(NAMED_MAX).map(phrase).collect()
    }
}

fn refuse(refused: &[Refusal], alternative: &str) -> Result<(), Fault> {
    let hint = format!("{alternative}; or use a token issued with --allow-privileged");
    refuse_for("the token", refused, &hint)
}

fn refuse_for(subject: &str, refused: &[Refusal], hint: &str) -> Result<(), Fault> {
    let Some(first) = refused.first() else { return Ok(()) };
    let fields = Vec::from_iter(first.fields.iter().take(NAMED_MAX).map(String::as_str));
    let named = refused.iter().take(NAMED_MAX);
    let changes = Vec::from_iter(named.filter_map(|refusal| refusal.describe().into_iter().next()));
    let message = format!("{subject} needs the privileged right to {}", changes.join("; to "));
    Err(Fault::new(ErrorCode::PrivilegedRequired, message)
        .with_service(&first.service)
        .with("fields", fields.join(", "))
        .with_privileged_changes(changes.join("; "))
        .with("needs", "token")
        .with("hint", hint))
}

/// Returns true if the revision is current, still runs, or may return by an automatic rollback.
fn is_live(state: &State, record: &RevisionRecord) -> bool {
    let name = &record.spec.name;
    let number = record.number;
    let rollouts = state.rollouts.range((name.clone(), ServiceName::new(""))..);
    let mut rollouts =
        rollouts.map(|(_, rollout)| rollout).take_while(|rollout| rollout.deployment == *name);
    state.deployments.get(name).is_some_and(|deployment| deployment.revision == number)
        || state.instances_by_revision.contains_key(&(name.clone(), number))
        || state.active_runs_of(name).any(|run| run.revision == number)
        || rollouts
            .any(|rollout| rollout.from == Some(number) && rollout.state != RolloutState::Completed)
}

/// The facts of the cluster on which the privileges of a service depend.
struct Judge<'a> {
    /// The setting of a node's own file does not count: all members must decide alike.
    free_paths: Vec<String>,
    /// The privileged volumes that the nodes have.
    existing_volumes: &'a BTreeSet<String>,
    /// The privileged volumes of the `live` revisions, which a node may yet create.
    mounted_volumes: Vec<&'a VolumeSpec>,
    live: Vec<&'a RevisionRecord>,
}

impl<'a> Judge<'a> {
    fn new(state: &'a State, existing_volumes: &'a BTreeSet<String>) -> Judge<'a> {
        let setting = state.cluster.as_ref().and_then(|cluster| cluster.settings.get(BIND_PATHS));
        let paths = setting.into_iter().flat_map(|list| list.split(',')).map(str::trim);
        let free_paths = paths.filter(|path| path.starts_with('/')).map(str::to_owned).collect();
        let live =
            state.revisions.values().map(AsRef::as_ref).filter(|record| is_live(state, record));
        let live: Vec<&RevisionRecord> = live.collect();
        let mounted = live.iter().copied().flat_map(|record| record.spec.mounted_volumes());
        let mounted = mounted.filter(|volume| {
            privileged_volume_field(&volume.driver, &volume.driver_opts).is_some()
        });
        Judge { free_paths, existing_volumes, mounted_volumes: mounted.collect(), live }
    }

    /// Returns the sources of the project paths that a stored revision binds in place, and that
    /// make no service privileged.
    ///
    /// A container can replace anything below a writable bind with a link to `/`, which the engine
    /// follows for a bind inside it. Nested binds therefore give both services the host.
    fn project_paths(&self, spec: &'a DeploymentSpec) -> BTreeSet<&'a str> {
        let own: Vec<_> = data::project_binds(spec).collect();
        if own.is_empty() {
            return BTreeSet::new();
        }
        let mut sources: BTreeSet<&str> = own.iter().map(|(source, _)| *source).collect();
        let written: BTreeSet<&str> =
            own.iter().filter(|(_, writes)| *writes).map(|(source, _)| *source).collect();
        for other in self.live.iter().map(|record| &*record.spec) {
            // No token decides what another deployment writes through an absolute path.
            let theirs: BTreeSet<&str> =
                data::project_binds(other).map(|(source, _)| source).collect();
            for (path, writes) in data::host_paths(other) {
                let can_link = writes && (other.name == spec.name || theirs.contains(path));
                sources.retain(|own| {
                    !(can_link && data::is_inside(own, path)
                        || written.contains(own) && data::is_inside(path, own))
                });
            }
        }
        sources
    }

    /// Judges the services of `spec`, which may bind the `project_paths`.
    fn privileges<'s>(
        &self,
        spec: &'s DeploymentSpec,
        project_paths: &BTreeSet<&str>,
    ) -> Privileges<'s> {
        let is_allowed = |mount: &Mount| match &mount.kind {
            MountKind::Bind { source, .. } => {
                project_paths.contains(source.as_str())
                    || is_free_bind(source, mount.read_only, &self.free_paths)
            }
            MountKind::Volume { volume, .. } => {
                spec.volumes.get(volume).is_some_and(|volume| self.is_plain(volume))
            }
            MountKind::Anonymous | MountKind::Tmpfs { .. } | MountKind::Image { .. } => false,
        };
        let mut privileges = Privileges::new();
        for service @ ServiceSpec { name, .. } in spec.all_services() {
            let fields = service.container.privileged_fields(&spec.volumes, &is_allowed);
            privileges.extend((!fields.is_empty()).then_some((name, fields)));
        }
        add_shared_namespaces(spec, &mut privileges);
        privileges
    }

    /// Returns false if a volume of this name may have a privileged driver or options. A node
    /// mounts one that exists, whatever the spec says.
    fn is_plain(&self, volume: &VolumeSpec) -> bool {
        !self.existing_volumes.iter().any(|name| data::may_name(volume, name))
            && !self.mounted_volumes.iter().any(|mounted| data::may_share_name(mounted, volume))
    }

    /// Returns the data of the services that the token may already change.
    fn unprivileged_access(
        &self,
        current: &'a RevisionRecord,
        project_paths: &BTreeSet<&str>,
    ) -> Vec<Access<'a>> {
        let privileges = self.privileges(&current.spec, project_paths);
        let services = current.spec.all_services();
        let unprivileged = services.filter(|service| !privileges.contains_key(&service.name));
        unprivileged.flat_map(|service| Access::of(&current.spec, service, Some(current))).collect()
    }

    /// Returns the field of an access that needs the right because it is not among the `granted`.
    fn lacking_grant(&self, wanted: &Access<'_>, granted: &[Access<'_>]) -> Option<String> {
        let is_project_path = matches!(wanted.declaration, Declaration::Bind(path)
            if !is_free_bind(path, !wanted.writes, &self.free_paths));
        if !(is_project_path || wanted.writes) || granted.iter().any(|grant| grant.covers(wanted)) {
            return None;
        }
        if self.live.iter().any(|record| self.has_privileged_user(&record.spec, wanted)) {
            return Some(format!("volumes ({wanted}), which a privileged service mounts"));
        }
        is_project_path.then(|| format!("volumes ({wanted}) on another node or without :ro"))
    }

    fn has_privileged_user(&self, spec: &'a DeploymentSpec, wanted: &Access<'_>) -> bool {
        let users = spec.all_services().filter(|service| wanted.is_shared_with(spec, service));
        let users: Vec<&ServiceSpec> = users.collect();
        !users.is_empty() && {
            let privileges = self.privileges(spec, &self.project_paths(spec));
            users.iter().any(|service| privileges.contains_key(&service.name))
        }
    }
}

/// Adds the services that share a namespace with a privileged one, in either direction: they reach
/// its files through `/proc`, its shared memory or its local ports.
fn add_shared_namespaces<'s>(spec: &'s DeploymentSpec, privileges: &mut Privileges<'s>) {
    let mut neighbours = BTreeMap::<&ServiceName, Vec<_>>::new();
    for ServiceSpec { name: guest, container, .. } in spec.all_services() {
        let mut hosts = Vec::new();
        if let NetworkMode::Service(host) = &container.network_mode {
            hosts.push(("network_mode", host));
        }
        for (field, mode) in [("ipc", &container.security.ipc), ("pid", &container.security.pid)] {
            if let Isolation::Service(host) = mode {
                hosts.push((field, host));
            }
        }
        for (field, host) in hosts.into_iter().filter(|(_, host)| spec.services.contains_key(*host))
        {
            neighbours.entry(guest).or_default().push((field, host));
            neighbours.entry(host).or_default().push((field, guest));
        }
    }
    let mut open: Vec<&ServiceName> = privileges.keys().copied().collect();
    while let Some(name) = open.pop() {
        for (field, other) in neighbours.remove(name).unwrap_or_default() {
            privileges.entry(other).or_insert_with(|| {
                open.push(other);
                [format!("{field} (shared with the privileged service {name})")].into()
            });
        }
    }
}
