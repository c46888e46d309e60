//! Admits a session with a retired or diverged copy, and finds the parts of it that a service mounts.

use super::choice::only_service;
use super::{Admitted, Subject, check_run_privilege, record};
use crate::cluster::nodes::find_node;
use crate::data::set_aside;
use crate::server::context::Api;
use crate::server::request::RequestContext;
use crate::server::response::{ApiResult, invalid_field};
use crate::server::target::Target;
use jaco_endpoints::{CopyRequest, Opened, SessionQuery};
use jaco_model::command::SessionKind;
use jaco_model::data::{DataSource, DataUse};
use jaco_model::entity::{PartKind, Role, Slot, VolumeCopy};
use jaco_model::spec::{DeploymentSpec, MountKind, ServiceSpec};
use jaco_model::template::Task;
use jaco_model::{
    DeploymentName, ErrorCode, Fault, Generation, InstanceId, ReplicaId, ServiceName,
};
use jaco_sessions::{CopyMount, KeptCopy, Work};
use jaco_state::{RetiredSet, State, host_of};
use std::path::{Component, Path};
use std::sync::Arc;

pub(super) async fn admit(
    api: Arc<Api>,
    request: &RequestContext,
    query: &SessionQuery,
    number: u32,
    kind: SessionKind,
    work: Work,
) -> ApiResult<Admitted> {
    let (deployment, name) = service_of(&*api.state()?, &query.target)?;
    set_aside::wait(&api, &deployment, number).await;
    let state = api.state()?;
    let unknown =
        || Fault::new(ErrorCode::NotFound, format!("there is no service {deployment}/{name}"));
    let revision = state.current(&deployment).ok_or_else(unknown)?;
    let service = revision.spec.services.get(&name).ok_or_else(unknown)?;
    check_run_privilege(&api, &request.caller.rights, &revision.spec, &name).await?;

    let slot = query.index.map(Slot::Index);
    let group = state.find_group(&deployment, &name, slot.as_ref())?;
    let node = query.node.as_deref().map(|host| find_node(&state, host)).transpose()?;
    let set = state.find_copies_of_service(&group, &name, number, node.map(|node| &node.id))?;
    let title = format!("copy {number} of {deployment}/{name}");
    check_readable(&state, &set, &title)?;
    let mounts =
        mounts_of(&revision.spec, service, slot.as_ref().unwrap_or(&group.key.slot), &set.copies);
    if mounts.is_empty() {
        return Err(lacks_service(&title).into());
    }
    check_work(&work, &Vec::from_iter(mounts.iter().map(|mount| mount.target.as_str())), &title)?;

    let arch = state.nodes.get(set.node).map_or("", |node| &node.facts.platform.arch);
    let image = revision.images.get(&name).ok_or_else(unknown)?.for_arch(arch);
    let replica = ReplicaId::new(format!("{deployment}-{name}-copy-{number}"));
    let instance = InstanceId { replica, generation: Generation(1) };
    let opened = Opened {
        replica: instance.replica.to_string(),
        instance: instance.to_string(),
        host: host_of(&state, set.node),
        has_own_data: false,
        copy: Some(describe(&state, &set, &title)),
        warning: record(&api, request, &deployment, &instance, kind).await?,
    };
    let service = service.container.clone();
    let copy = KeptCopy {
        node: set.node.clone(),
        deployment,
        instance,
        image,
        service,
        mounts,
        backup: None,
    };
    Ok(Admitted { api, subject: Subject::Copy(Box::new(copy)), work, opened })
}

/// Rejects the options that a session with a replica would ignore.
pub(super) fn check_no_option_of_copy(query: &SessionQuery, work: &Work) -> Result<(), Fault> {
    let has_entrypoint = matches!(work, Work::Exec(request, _) if request.entrypoint.is_some());
    if query.node.is_some() || has_entrypoint {
        return Err(invalid_field("copy", "required", "node and entrypoint need copy"));
    }
    Ok(())
}

pub(super) fn service_of(
    state: &State,
    text: &str,
) -> Result<(DeploymentName, ServiceName), Fault> {
    let target = match Target::parse(state, text)? {
        Target::Deployment(name) => only_service(state, name)?,
        target => target,
    };
    let Target::Service(deployment, service) = target else {
        let message = format!("{text} is one container; a copy or backup needs DEPLOYMENT/SERVICE");
        return Err(invalid_field("target", "conflict", message));
    };
    Ok((deployment, service))
}

fn describe(state: &State, set: &RetiredSet<'_>, title: &str) -> String {
    let role = if set.has_role(Role::Diverged) { Role::Diverged } else { Role::Retired };
    let host = host_of(state, set.node);
    let time = match set.copies.iter().filter_map(|copy| copy.data_until()).max() {
        Some(until) => format!("a former standby with writes up to {until} at the latest"),
        None => format!("of about {}", set.retired_at),
    };
    format!("the {} {title} on {host}, {time}", role.as_str())
}

fn check_readable(state: &State, set: &RetiredSet<'_>, title: &str) -> Result<(), Fault> {
    let host = host_of(state, set.node);
    if set.has_role(Role::Standby) {
        let message = format!("{title} is the standby, which changes while it is read");
        let hint = "`jaco volume ls` shows the retired and diverged copies";
        return Err(Fault::new(ErrorCode::Conflict, message).with("hint", hint));
    }
    if !state.can_act(set.node) {
        let message = format!("{title} is on {host}, which is down or lacks its Docker");
        let fault =
            Fault::new(ErrorCode::NodeLost, message).with("hint", format!("bring {host} back"));
        return Err(fault.with_host(host));
    }
    // Until its mark, a container may still write to it, and a directory has another name.
    let is_promoted = |copy: &VolumeCopy| {
        state
            .open_operation(&copy.group)
            .and_then(|open| open.as_promotion())
            .is_some_and(|work| work.copies.contains(&copy.key))
    };
    if set.copies.iter().any(|copy| !copy.is_marked || is_promoted(copy)) {
        let message = format!("{host} is still setting {title} aside, or promoting it");
        return Err(Fault::new(ErrorCode::Conflict, message).with("hint", "try again in a moment"));
    }
    Ok(())
}

/// Returns the service's mounts that lead into the copies. All others are left out.
fn mounts_of(
    spec: &DeploymentSpec,
    service: &ServiceSpec,
    slot: &Slot,
    copies: &[&VolumeCopy],
) -> Vec<CopyMount> {
    let task = Task::of_slot(spec, service, slot);
    let mut mounts = Vec::new();
    for mount in &service.container.mounts {
        let Some(used) = DataUse::of_mount(spec, task, mount) else { continue };
        let Some(location) = copies.iter().find_map(|copy| location_in(copy, &used.source)) else {
            continue;
        };
        let subpath = match &mount.kind {
            MountKind::Volume { subpath: Some(subpath), .. } => Some(task.storage_text(subpath)),
            _ => None,
        };
        mounts.push(CopyMount { location, subpath, target: used.target });
    }
    // No spec has the anonymous volumes of an image.
    for copy in copies {
        let part = &copy.part;
        let is_own = part.kind == PartKind::Anonymous
            && part.service == service.name
            && copy.slot() == *slot;
        if is_own && mounts.iter().all(|mount| mount.target != part.target) {
            mounts.push(CopyMount {
                location: copy.location(),
                subpath: None,
                target: part.target.clone(),
            });
        }
    }
    mounts
}

fn location_in(copy: &VolumeCopy, source: &DataSource) -> Option<String> {
    match source {
        DataSource::Volume { name, .. } if *name == copy.key.name => Some(copy.location()),
        DataSource::Directory(path) if Path::new(path).starts_with(&copy.key.name) => {
            Some(copy.location() + path.strip_prefix(&copy.key.name)?)
        }
        _ => None,
    }
}

fn lacks_service(title: &str) -> Fault {
    let message = format!("{title} has only the data of other services");
    Fault::new(ErrorCode::NotFound, message).with("hint", "`jaco volume ls` shows the copies")
}

/// `targets` are the paths at which the session has the files of `title`.
pub(super) fn check_work(work: &Work, targets: &[&str], title: &str) -> Result<(), Fault> {
    match work {
        Work::Exec(request, _) if request.image.is_none() && !request.privileged => Ok(()),
        Work::Copy(CopyRequest::Download { path, .. }) => check_within(path, targets, title),
        _ => {
            let message =
                format!("{title} can only be read, or cloned for the service's own image");
            Err(invalid_field("copy", "conflict", message))
        }
    }
}

/// Rejects a path whose files would be those of the image.
fn check_within(given: &str, targets: &[&str], title: &str) -> Result<(), Fault> {
    let path = Path::new("/").join(given);
    let goes_up = path.components().any(|component| component == Component::ParentDir);
    if !goes_up && targets.iter().any(|target| path.starts_with(target)) {
        return Ok(());
    }
    let targets = targets.join(", ");
    let fault = Fault::new(ErrorCode::NotFound, format!("{given} is not in {title}"));
    Err(fault.with("hint", format!("it has the files below {targets}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_fixtures::data::directory_copy;
    use jaco_fixtures::{bind, deployment, service};
    use jaco_model::spec::Mount;

    #[test]
    fn a_session_gets_only_the_mounts_that_lead_into_the_copy() {
        let mut web = service("web", &[]);
        for (source, target) in [
            ("/srv/site", "/site"),
            ("/srv/site/uploads", "/uploads"),
            ("/srv/site-live", "/live"),
            ("/srv/control.sock", "/control.sock"),
        ] {
            web.container.mounts.push(Mount { target: target.to_owned(), ..bind(source) });
        }
        let spec = deployment("shop", std::slice::from_ref(&web));
        let [own, other] = ["/srv/site", "/srv/db"]
            .map(|path| directory_copy(&"a".into(), path, 2, Role::Diverged));
        let mounts = mounts_of(&spec, &web, &Slot::Index(0), &[&own, &other]);
        let shown = Vec::from_iter(
            mounts.iter().map(|mount| format!("{}:{}", mount.location, mount.target)),
        );
        assert_eq!(shown, ["/srv/site.c2:/site", "/srv/site.c2/uploads:/uploads"]);
        for (path, is_within) in [
            ("/site", true),
            ("uploads/a/.", true),
            ("/sites", false),
            ("/site/../etc", false),
            ("/", false),
        ] {
            assert_eq!(
                check_within(path, &["/site", "/uploads"], "copy 2").is_ok(),
                is_within,
                "{path}"
            );
        }
    }
}
