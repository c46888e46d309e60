//! Fetches the cluster, and waits. An outage is an obstacle like any other here, because the server
//! or the only voter may be the host that reboots.

use super::cluster::Cluster;
use super::mark;
use super::step::Look;
use crate::connect::client::Client;
use crate::connect::ssh::printable;
use crate::output::notice;
use crate::provision::members::find;
use crate::wait::{Pace, Waiter, passing};
use crate::{Failure, Globals, Outcome};
use jaco_endpoints::view::{DataGroupView, NodeState};
use jaco_endpoints::{GetCluster, GetStatus, ListDataGroups, StatusQuery};
use jaco_model::{ErrorCode, Fault, Millis};

/// Starts slowly enough for the scheduler to have seen the last step.
const PACE: Pace = Pace::growing_ms(500, 2_000);

/// Returns the cluster, unless the server's state may be out of date.
pub(super) fn fetch(client: &Client) -> Result<Cluster, Failure> {
    let view = client.call(GetCluster {})?;
    if let Some(warning) = view.warnings.first() {
        client.prefer_next_server();
        return Err(Fault::new(ErrorCode::NoLeader, &warning.message).into());
    }
    let status = client.call(GetStatus { query: StatusQuery::default() })?;
    Ok(Cluster { view, status })
}

/// Returns the data groups of all deployments.
pub(super) fn fetch_groups(
    client: &Client,
    cluster: &Cluster,
) -> Result<Vec<DataGroupView>, Failure> {
    let mut groups = Vec::new();
    for deployment in &cluster.status.deployments {
        match client.call(ListDataGroups { name: deployment.name.clone() }) {
            Ok(listed) => groups.extend(listed.groups),
            Err(failure) if failure.is(ErrorCode::DeploymentNotFound) => {}
            Err(failure) => return Err(failure),
        }
    }
    Ok(groups)
}

/// Waits for the node whose reboot an earlier run has begun.
pub(crate) fn await_return(
    globals: &Globals,
    client: &Client,
    host: &str,
    limit: Millis,
) -> Outcome {
    let returned = until(globals, client, host, limit, || {
        let view = client.call(GetCluster {})?;
        if find(&view, host).is_none_or(|node| node.state == NodeState::Ready) {
            return Ok(Look::Found(()));
        }
        Ok(Look::Waiting("it is not back from its reboot".to_owned()))
    });
    returned.map_err(|mut failure| {
        if let Failure::Fault(body) = &mut failure {
            let command = mark::give_up_command(host);
            let next =
                format!("bring {host} back and run this again, or give it up with `{command}`");
            body.error = body.error.clone().with("next", next);
        }
        failure
    })
}

/// Repeats `look` until it finds a value, and prints each new obstacle.
pub(super) fn until<T>(
    globals: &Globals,
    client: &Client,
    host: &str,
    limit: Millis,
    mut look: impl FnMut() -> Result<Look<T>, Failure>,
) -> Result<T, Failure> {
    let mut waiter = Waiter::new(PACE, limit);
    let mut printed = String::new();
    loop {
        // The pause comes first, so that no step follows a Ctrl-C.
        waiter.pause_blocking(client)?;
        let obstacle = match look() {
            Ok(Look::Found(found)) => return Ok(found),
            Ok(Look::Waiting(obstacle)) => printable(&obstacle),
            Err(failure) => match passing(&failure) {
                // Only the user can end a conflict.
                Some(fault) if fault.code != ErrorCode::Conflict => printable(&fault.message),
                _ => return Err(failure),
            },
        };
        if waiter.is_late() {
            let message = format!("{host}: after {limit}, {obstacle}");
            let hint = "`jaco status` shows why; --timeout allows more time";
            let fault = Fault::new(ErrorCode::WaitTimeout, message).with_host(host);
            return Err(fault.with("hint", hint).into());
        }
        if obstacle != printed {
            notice(globals, &format!("{host}: waiting, because {obstacle}"));
            printed = obstacle;
        }
    }
}
