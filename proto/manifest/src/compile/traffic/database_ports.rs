//! Keeps the port of a known database from the internet, unless the file names an address for it
//! (ADR 0126).
//!
//! Compose files for a laptop often have `5432:5432` beside a weak password, or none. In a cluster,
//! that line would open the database on every node.

use crate::compile::ClusterContext;
use crate::compile::decode::context::Context;
use crate::compile::deploy::service_index::Services;
use jaco_model::level;
use jaco_model::spec::DeploymentSpec;

/// Marks the ports of databases that are published without an address as private.
pub(crate) fn restrict(
    cx: &mut Context,
    cluster: &ClusterContext<'_>,
    services: &Services<'_>,
    spec: &mut DeploymentSpec,
) {
    if cluster.level < level::PRIVATE_PORTS {
        return;
    }
    for draft in services.iter() {
        // The spec has the ports of the draft, in the same order.
        for (index, written) in draft.ports.iter().enumerate() {
            let port = &written.value;
            let Some(published) = port.published else { continue };
            if !spec.publishes_database(&draft.name, port) {
                continue;
            }
            let target = port.target;
            if port.host_ip.is_none()
                && let Some(service) = spec.services.get_mut(&draft.name)
            {
                service.ports[index].options.is_private = true;
                let message = format!(
                    "port {published} leads to a database, so it admits only clients with private \
                     addresses; to open it to the internet, publish it on 0.0.0.0, as in \
                     0.0.0.0:{published}:{target}"
                );
                cx.notice(&written.location, &message);
            } else if port.only_address().is_none() {
                let message = format!(
                    "port {published} opens a database to the internet; make sure that it asks \
                     for a strong password"
                );
                cx.notice(&written.location, &message);
            }
        }
    }
}
