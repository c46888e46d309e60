//! `apply --force-recreate`: replaces the containers that the rollout has kept.

use crate::connect::client::Client;
use crate::output::notice;
use crate::output::{visitors, work};
use crate::verbs::deploy::apply::print_warning;
use crate::wait::progress::{reach, wait_for};
use crate::{Failure, Globals, Outcome};
use jaco_endpoints::view::{ReplicaRow, ReplicaState, RestartRequest, WaitFor};
use jaco_endpoints::{ListReplicas, ReplicasQuery, Restart};
use jaco_model::{ErrorCode, Millis};
use std::collections::BTreeSet;

/// The instances of a deployment before an apply.
#[derive(Default)]
pub(super) struct Instances(BTreeSet<String>);

impl Instances {
    pub(super) fn of(client: &Client, name: &str) -> Result<Instances, Failure> {
        let instances = replicas(client, name)?.into_iter().map(|row| row.instance);
        Ok(Instances(instances.filter(|instance| !instance.is_empty()).collect()))
    }

    /// Restarts the services that still have one of these instances, so that none is replaced twice.
    pub(super) fn replace_kept(
        &self,
        globals: &Globals,
        client: &Client,
        name: &str,
        limit: Millis,
    ) -> Outcome {
        if self.0.is_empty() {
            return Ok(());
        }
        let mut kept = replicas(client, name)?;
        // An instance that is draining has been replaced already.
        kept.retain(|row| row.state != ReplicaState::Draining && self.0.contains(&row.instance));
        let services: BTreeSet<&str> = kept.iter().map(|row| row.service.as_str()).collect();
        if services.is_empty() {
            return Ok(());
        }
        notice(globals, &format!("Recreating: {}", Vec::from_iter(services.clone()).join(", ")));
        for service in services {
            let body = RestartRequest { target: format!("{name}/{service}"), in_place: false };
            let restarted = client.call(Restart { body })?;
            work::announce(globals, &restarted.work);
            visitors::announce(globals, &restarted.visitors);
            for warning in &restarted.warnings {
                print_warning(globals, warning);
            }
        }
        reach(globals, client, &wait_for(name, WaitFor::Active, None, limit))
    }
}

/// Lists the replicas of a deployment that need not exist.
fn replicas(client: &Client, name: &str) -> Result<Vec<ReplicaRow>, Failure> {
    let query = ReplicasQuery { deployment: Some(name.to_owned()), ..ReplicasQuery::default() };
    match client.call(ListReplicas { query }) {
        Err(failure) if failure.is(ErrorCode::DeploymentNotFound) => Ok(Vec::new()),
        rows => rows,
    }
}
