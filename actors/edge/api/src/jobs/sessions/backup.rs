//! Admits a session with a backup, and finds the files in it that a service mounts.

use super::kept_copy::{check_work, service_of};
use super::{Admitted, Subject, check_run_privilege, record};
use crate::cluster::nodes::find_node;
use crate::data::volume_backups::source::Source;
use crate::server::context::Api;
use crate::server::request::RequestContext;
use crate::server::response::ApiResult;
use jaco_api_core::backups::{At, Listing, SavedService, check_access};
use jaco_endpoints::{CopyRequest, Opened, SessionQuery};
use jaco_model::catalog::{Extraction, SavedMount, WalHistory};
use jaco_model::command::SessionKind;
use jaco_model::data::{DataSource, DataUse};
use jaco_model::entity::{Backup, ImagePin, Node, Part, PartKind, Replay, Slot};
use jaco_model::spec::{DeploymentSpec, MountKind, ServiceSpec};
use jaco_model::template::Task;
use jaco_model::{ErrorCode, Fault, Generation, InstanceId, ReplicaId};
use jaco_sessions::{KeptCopy, Work};
use jaco_state::{DataGroup, State};
use std::path::Path;
use std::sync::Arc;

pub(super) async fn admit(
    api: Arc<Api>,
    request: &RequestContext,
    query: &SessionQuery,
    kind: SessionKind,
    work: Work,
) -> ApiResult<Admitted> {
    let state = api.state()?;
    let (deployment, name) = service_of(&state, &query.target)?;
    let unknown =
        || Fault::new(ErrorCode::NotFound, format!("there is no service {deployment}/{name}"));
    let revision = state.current(&deployment).ok_or_else(unknown)?;
    let service = revision.spec.services.get(&name).ok_or_else(unknown)?;
    check_run_privilege(&api, &request.caller.rights, &revision.spec, &name).await?;
    let slot = query.index.map(Slot::Index);
    let group = state.find_group(&deployment, &name, slot.as_ref())?;
    let node = choose_node(&state, &group, query.node.as_deref())?;

    let slot = slot.unwrap_or_else(|| group.key.slot.clone());
    let is_download = matches!(work, Work::Copy(_));
    // Only a server replays, and a download starts none.
    let needs_replay = |history: &WalHistory| {
        let part = std::slice::from_ref(&history.part);
        !is_download && !mounts_of(&revision.spec, service, &slot, &group, part).is_empty()
    };
    let mut choice = choose_backup(&api, request, query, &group, service, needs_replay).await?;
    let mut saved = SavedService::of(&state, &choice.found.group, &name, &choice.backup.contents);
    if is_download {
        choice.replay = None;
        saved = None;
    }
    let title = choice.title();
    let parts = &choice.backup.contents.parts;
    let earlier = saved.as_ref().and_then(|saved| saved.revision);
    if let Some(earlier) = earlier {
        check_run_privilege(&api, &request.caller.rights, &earlier.spec, &name).await?;
    }
    let spec = earlier.map_or(&revision.spec, |earlier| &earlier.spec);
    let service = spec.services.get(&name).ok_or_else(unknown)?;
    let mut mounts = mounts_of(spec, service, &slot, &group, parts);
    if saved.is_some() && earlier.is_none() {
        mount_as_saved(&mut mounts, service, parts);
    }
    if mounts.is_empty() {
        return Err(lacks_service(&title, service).into());
    }
    check_work(&work, &Vec::from_iter(mounts.iter().map(|mount| mount.target.as_str())), &title)?;
    // A link may lead to any file of any mount.
    if let Work::Copy(CopyRequest::Download { path, follow_link: false }) = &work {
        confine(&mut mounts, &Path::new("/").join(path));
    }

    let saved_image = saved.as_ref().map(|saved| &saved.image);
    let image = saved_image.or(revision.images.get(&name)).ok_or_else(unknown)?;
    let image = image.for_arch(&node.facts.platform.arch);
    let replica = ReplicaId::new(format!("{deployment}-{name}-backup-{:.8}", choice.backup.id));
    let instance = InstanceId { replica, generation: Generation(1) };
    let unrecorded = record(&api, request, &deployment, &instance, kind).await?;
    let warnings = choice.warnings.iter().cloned().chain(unrecorded);
    let opened = Opened {
        replica: instance.replica.to_string(),
        instance: instance.to_string(),
        host: node.name.to_string(),
        has_own_data: false,
        copy: Some(choice.describe(saved_image)),
        warning: warnings.reduce(|one, next| one + "; " + &next),
    };
    let copy = KeptCopy {
        node: node.id.clone(),
        deployment,
        instance,
        image,
        service: service.container.clone(),
        mounts: Vec::new(),
        backup: Some(choice.into_extraction(mounts)),
    };
    Ok(Admitted { api, subject: Subject::Copy(Box::new(copy)), work, opened })
}

/// A backup with its list, and the doubts about it.
struct Choice {
    found: Listing,
    backup: Backup,
    replay: Option<Replay>,
    warnings: Vec<String>,
}

impl Choice {
    fn title(&self) -> String {
        format!("backup {:.8} of {}", self.backup.id, self.found.group)
    }

    /// `saved_image` is set if the session does not have the service's present image.
    fn describe(&self, saved_image: Option<&ImagePin>) -> String {
        let title = self.title();
        let image = saved_image.map(|pin| format!(", using its image {}", pin.reference));
        let image = image.unwrap_or_default();
        match self.backup.replayed_until(self.replay.as_ref()) {
            Some(until) => format!("{title}, with the commits up to {until}{image}"),
            None => format!("{title}, of {}{image}", self.backup.time),
        }
    }

    fn into_extraction(self, mounts: Vec<SavedMount>) -> Extraction {
        Extraction {
            group: self.found.repository(),
            target: self.found.target,
            backup: self.backup.id,
            replay: self.replay,
            id_shift: self.backup.contents.id_shift,
            mounts,
        }
    }
}

async fn choose_backup(
    api: &Api,
    request: &RequestContext,
    query: &SessionQuery,
    group: &DataGroup,
    service: &ServiceSpec,
    needs_replay: impl Fn(&WalHistory) -> bool,
) -> ApiResult<Choice> {
    let deployment = &group.key.deployment;
    // The replicas of a project's member share its backups.
    let replica = query.index.map(|index| index.to_string());
    let replica = if group.key.is_project() { None } else { replica.as_deref() };
    let target = query.backup_target.as_deref();
    let source = Source::named(api, deployment.as_str(), service.name.as_str(), replica, target)?;
    let id = query.backup.as_deref();
    let found = source.list(api, &request.caller, deployment, id).await?;
    let at = At::of_request(query.at, query.cluster_time);
    let found = source.choose(found, id, at)?;
    let selected = found.select_with_replay(id, at, needs_replay)?;
    let contents = &selected.backup.contents;
    let state = api.states.unfiltered();
    check_access(&state, &request.caller.rights, &found.group, contents)?;
    found.check_readable(&state, selected.backup)?;
    let mut warnings = found.doubts(selected.backup, false);
    warnings.extend(selected.check_time()?);
    let backup = found.fitted_to(selected.backup, group);
    let replay = selected.replay;
    let warnings = warnings.into_iter().map(|warning| warning.message).collect();
    Ok(Choice { found, backup, replay, warnings })
}

/// Prefers the node of the data, which has the service's image and the right architecture for its files.
fn choose_node<'a>(
    state: &'a State,
    group: &DataGroup,
    named: Option<&str>,
) -> ApiResult<&'a Node> {
    let named = named.map(|host| find_node(state, host)).transpose()?;
    let usable = state.nodes.values().map(AsRef::as_ref).filter(|node: &&Node| {
        state.can_act(&node.id) && named.is_none_or(|named| named.id == node.id)
    });
    let chosen =
        usable.min_by_key(|node| (group.node.as_ref() != Some(&node.id), !node.schedulable));
    chosen.ok_or_else(|| {
        let subject = named.map_or("each node", |node| node.name.as_str());
        Fault::new(ErrorCode::NodeLost, format!("{subject} is down or lacks its Docker")).into()
    })
}

/// Returns the service's mounts whose files these parts have. All others are left out.
pub(crate) fn mounts_of(
    spec: &DeploymentSpec,
    service: &ServiceSpec,
    slot: &Slot,
    group: &DataGroup,
    saved_parts: &[Part],
) -> Vec<SavedMount> {
    let task = Task::of_slot(spec, service, slot);
    let mut mounts = Vec::new();
    for mount in &service.container.mounts {
        let Some(used) = DataUse::of_mount(spec, task, mount) else { continue };
        let in_part = group.parts.iter().find_map(|(part, source)| {
            let below = path_in(source, &used.source)?;
            let is_saved = saved_parts.iter().any(|saved| saved.directory() == part.directory());
            is_saved.then(|| Path::new(&part.directory()).join(below))
        });
        let Some(mut path) = in_part else { continue };
        if let MountKind::Volume { subpath: Some(subpath), .. } = &mount.kind {
            path.push(task.storage_text(subpath));
        }
        let names = Vec::from_iter(path.iter().map(|name| name.to_string_lossy()));
        mounts.push(SavedMount {
            target: used.target,
            saved: names.join("/"),
            only: String::new(),
        });
    }
    // No spec has the anonymous volumes of an image.
    for part in saved_parts {
        let is_own = part.kind == PartKind::Anonymous
            && part.service == service.name
            && group.key.slot_of(part.replica) == *slot;
        if is_own && mounts.iter().all(|mount| mount.target != part.target) {
            let target = part.target.clone();
            mounts.push(SavedMount { target, saved: part.directory(), only: String::new() });
        }
    }
    mounts
}

/// Gives the mounts the paths that they had at the backup. Since PostgreSQL 18, the official image has its
/// volume at another one.
fn mount_as_saved(mounts: &mut [SavedMount], service: &ServiceSpec, saved_parts: &[Part]) {
    for part in saved_parts.iter().filter(|part| part.service == service.name) {
        if let Some(mount) = mounts.iter_mut().find(|mount| mount.saved == part.directory()) {
            mount.target.clone_from(&part.target);
        }
    }
}

/// Returns the relative path at which a part with the source `part` has the data `used`.
fn path_in<'a>(part: &DataSource, used: &'a DataSource) -> Option<&'a Path> {
    match (part, used) {
        (DataSource::Directory(outer), DataSource::Directory(inner)) => {
            Path::new(inner).strip_prefix(outer).ok()
        }
        (DataSource::Volume { name, .. }, DataSource::Volume { name: used, .. })
            if name == used =>
        {
            Some(Path::new(""))
        }
        _ => None,
    }
}

/// Leaves only the files that a download of `path` reads.
fn confine(mounts: &mut Vec<SavedMount>, path: &Path) {
    mounts.retain_mut(|mount| {
        if let Ok(below) = path.strip_prefix(&mount.target) {
            mount.only = below.to_string_lossy().into_owned();
            return true;
        }
        Path::new(&mount.target).starts_with(path)
    });
}

fn lacks_service(title: &str, service: &ServiceSpec) -> Fault {
    let message = format!("{title} has no files that {} mounts", service.name);
    let hint = "`jaco volume restore --output FILE` writes all that it has to a file";
    Fault::new(ErrorCode::NotFound, message).with("hint", hint)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_download_needs_the_way_to_its_path_and_the_mounts_below_it() {
        let needed = |path: &str| {
            let mount = |target: &str| SavedMount {
                target: target.to_owned(),
                saved: String::new(),
                only: String::new(),
            };
            let mut mounts = Vec::from(["/site", "/site/files/uploads", "/sites"].map(mount));
            confine(&mut mounts, Path::new(path));
            Vec::from_iter(mounts.iter().map(|mount| format!("{}:{}", mount.target, mount.only)))
        };
        assert_eq!(needed("/site/tea.jpg"), ["/site:tea.jpg"]);
        assert_eq!(needed("/site/files/."), ["/site:files", "/site/files/uploads:"]);
        assert_eq!(needed("/sites"), ["/sites:"]);
    }
}
