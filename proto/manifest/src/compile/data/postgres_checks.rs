//! Checks `standby: sync` and `capture: postgres` against the other keys of their data group.
//!
//! Only the node can tell whether a service runs PostgreSQL.

use crate::Reason;
use crate::compile::decode::context::{Context, Spanned};
use crate::compile::deploy::service_index::Services;
use jaco_model::data::declared_data;
use jaco_model::spec::{Capture, DeploymentSpec, Isolation, ServiceSpec, StandbySpec};

/// Rejects the keys with which no commit could wait for the standby.
pub(super) fn check_sync(
    cx: &mut Context,
    spec: &DeploymentSpec,
    members: &[&ServiceSpec],
    standby: &Spanned<StandbySpec>,
) {
    if !standby.value.is_sync() {
        return;
    }
    let mut conflicts = Vec::new();
    if !standby.value.log {
        conflicts.push("log: false".to_owned());
    }
    for member in members {
        let mut keys = Vec::from_iter(unfit_capture(member));
        if member.standby.is_some() || writes_data(spec, member) {
            keys.extend(unfit_namespaces(member));
        }
        conflicts.extend(keys.iter().map(|key| format!("{key} of {}", member.name)));
    }
    for conflict in conflicts {
        let message =
            format!("standby: sync cannot work with {conflict}; remove that, or use standby: auto");
        cx.fail(&standby.location, Reason::Conflict, message);
    }
}

fn unfit_capture(service: &ServiceSpec) -> Option<String> {
    match service.capture.as_ref()? {
        Capture::Pause { .. } | Capture::Postgres => None,
        capture @ (Capture::Stop { .. } | Capture::Live | Capture::Tar { .. }) => {
            Some(format!("capture: {}", capture.as_str()))
        }
    }
}

/// The WAL receiver joins the server's PID namespace, and needs a `/dev/shm` that ends with the container.
fn unfit_namespaces(service: &ServiceSpec) -> Vec<String> {
    let mut keys = Vec::new();
    if service.container.security.pid == Isolation::Host {
        keys.push("pid: host".to_owned());
    }
    match &service.container.security.ipc {
        Isolation::Default | Isolation::Private => {}
        Isolation::Shareable => keys.push("ipc: shareable".to_owned()),
        Isolation::None => keys.push("ipc: none".to_owned()),
        Isolation::Host => keys.push("ipc: host".to_owned()),
        Isolation::Service(owner) => keys.push(format!("ipc: service:{owner}")),
    }
    keys
}

/// Rejects a `capture: postgres` that no WAL receiver could serve, or whose backup would not be one instant.
pub(super) fn check_capture(
    cx: &mut Context,
    spec: &DeploymentSpec,
    members: &[&ServiceSpec],
    services: &Services<'_>,
) {
    for server in members.iter().filter(|member| member.capture == Some(Capture::Postgres)) {
        let draft = services.enabled(&server.name);
        let Some(location) = draft.and_then(|draft| draft.options.capture.location()) else {
            continue;
        };
        if server.container.security.pid == Isolation::Host {
            let message = "capture: postgres cannot work with pid: host; remove one of them";
            cx.fail(location, Reason::Conflict, message);
        }
        let mut others = members.iter().filter(|member| member.name != server.name);
        if let Some(writer) = others.find(|other| writes_data(spec, other)) {
            let message = format!(
                "capture: postgres pauses nothing, so the files that {} writes would be of another \
                 instant; remove capture, or keep the data of {} apart, in a project with `data: \
                 separate`",
                writer.name, server.name
            );
            cx.fail(location, Reason::Conflict, message);
        }
    }
}

fn writes_data(spec: &DeploymentSpec, service: &ServiceSpec) -> bool {
    declared_data(spec, service).iter().any(|used| used.is_writable_part())
}
