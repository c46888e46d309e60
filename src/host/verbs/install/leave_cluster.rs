//! Executes a purge plan: leaves the cluster or, as the last member, deletes its deployments.

use super::Uninstall;
use super::purge_plan::{Kind, PACE, PurgePlan};
use crate::install;
use jaco_cli::exports::client::Client;
use jaco_cli::exports::output::notice;
use jaco_cli::exports::progress::{reach, wait_for};
use jaco_cli::exports::verbs::delete::purge_query;
use jaco_cli::exports::wait::Waiter;
use jaco_cli::exports::work;
use jaco_cli::{Failure, Globals};
use jaco_endpoints::view::{RemoveNodeRequest, WaitFor, WorkView};
use jaco_endpoints::{
    DeleteDeployment, DeleteQuery, GetCluster, ListNodes, PlanDelete, PlanNodeRemoval, RemoveNode,
};
use jaco_model::{ErrorCode, Millis};
use std::path::Path;

/// Maximum wait for the replicas to move to other nodes.
const DRAIN_TIMEOUT: Millis = Millis::secs(300);
/// With `--force`, the removal stops waiting for the replicas after this time.
const FORCE_AFTER: Millis = Millis::secs(60);
/// Maximum wait for the removal of one deployment.
const DELETE_TIMEOUT: Millis = Millis::secs(300);

impl PurgePlan {
    /// Leaves the cluster or ends it. `is_confirmed` means that the user accepted the consequences
    /// interactively. Returns instructions for any step left to the user.
    pub(super) fn execute(
        &self,
        globals: &Globals,
        verb: &Uninstall,
        data_dir: &Path,
        is_confirmed: bool,
    ) -> Result<Option<String>, Failure> {
        let client = Client::new(globals)?;
        let remains = |why: &str| {
            let host = &self.host;
            Some(format!("{why}; on another member, run: jaco node remove --force {host}"))
        };
        match &self.kind {
            Kind::NoCluster | Kind::CannotLeave { has_others: false, .. } => Ok(None),
            Kind::CannotLeave { why, .. } => Ok(remains(why)),
            Kind::LastMember { deployments } => {
                let delete = |name: &String| delete(globals, &client, name, verb.volumes);
                deployments.iter().try_for_each(delete)?;
                let dir = data_dir.display();
                Ok(verb.no_systemd.then(|| {
                    format!("jacod may still run and write to {dir}: stop it, then run this again")
                }))
            }
            Kind::Leave { .. } => {
                notice(globals, &format!("Taking {} out of the cluster", self.host));
                let Err(failure) = self.leave(globals, &client, data_dir, is_confirmed, verb.force)
                else {
                    return Ok(None);
                };
                match failure.fault() {
                    // Fails even with `--force`: without a quorum, the other members could not even
                    // remove this node afterwards.
                    Some(fault) if fault.code == ErrorCode::WouldLoseQuorum => {
                        let hint = "bring the members that are down back first, or remove them \
                                    permanently: jaco node remove --force HOST";
                        Err(fault.clone().with("hint", hint).into())
                    }
                    Some(_) if verb.force && verb.no_systemd => Err(self.still_member_error()),
                    Some(fault) if verb.force => Ok(remains(&fault.message)),
                    Some(fault) if !fault.details.contains_key("hint") => {
                        let hint = "--force purges this host anyway";
                        Err(fault.clone().with("hint", hint).into())
                    }
                    _ => Err(failure),
                }
            }
        }
    }

    /// Removes this node and waits until the daemon has stopped its workloads and left.
    fn leave(
        &self,
        globals: &Globals,
        client: &Client,
        data_dir: &Path,
        is_confirmed: bool,
        force: bool,
    ) -> Result<(), Failure> {
        let mut is_forced = false;
        match self.request_removal(globals, client, false) {
            // This node has the only copy of volumes that are in use.
            Err(failure) if (is_confirmed || force) && failure.is(ErrorCode::InUse) => {
                self.request_removal(globals, client, true)?;
                is_forced = true;
            }
            // The node has already been removed.
            Err(failure)
                if failure.is(ErrorCode::NodeFenced)
                    || failure.is(ErrorCode::ClusterUninitialized) => {}
            outcome => outcome?,
        }
        let mut waiter = Waiter::new(PACE, DRAIN_TIMEOUT);
        while !has_left(client, data_dir) {
            if force && !is_forced && waiter.waited().0 > FORCE_AFTER.0 {
                // Errors are ignored, because a daemon that is exiting rejects the request.
                is_forced = self.request_removal(globals, client, true).is_ok();
            }
            if waiter.is_late() {
                let nodes = client.call_once(ListNodes {}).unwrap_or_default().nodes;
                let own = nodes.into_iter().find(|node| node.hostname == self.host);
                let fault = work::not_removed_yet(&self.host, &own.unwrap_or_default());
                return Err(fault.with("hint", "run the same command again").into());
            }
            waiter.pause_blocking(client)?;
        }
        Ok(())
    }

    fn request_removal(
        &self,
        globals: &Globals,
        client: &Client,
        force: bool,
    ) -> Result<(), Failure> {
        let body = RemoveNodeRequest { force };
        let removal = client.call(RemoveNode { name: self.host.clone(), body })?;
        work::announce(globals, &removal.work);
        Ok(())
    }

    /// Returns the work that [`PurgePlan::execute`] would end or wait for, as far as the daemon can
    /// preview it.
    pub(super) fn work(&self, globals: &Globals) -> Vec<WorkView> {
        let Ok(client) = Client::new(globals) else { return Vec::new() };
        let removal = |force| {
            let query = RemoveNodeRequest { force };
            client.call_once(PlanNodeRemoval { name: self.host.clone(), query })
        };
        let deletion = |name: &String| {
            let plan = PlanDelete { name: name.clone(), query: DeleteQuery::default() };
            client.call_once(plan).unwrap_or_default().work
        };
        match &self.kind {
            Kind::Leave { .. } => {
                removal(false).or_else(|_| removal(true)).unwrap_or_default().work
            }
            Kind::LastMember { deployments } => deployments.iter().flat_map(deletion).collect(),
            Kind::NoCluster | Kind::CannotLeave { .. } => Vec::new(),
        }
    }
}

/// Returns true if the daemon has deleted its membership and has since exited or restarted.
fn has_left(client: &Client, data_dir: &Path) -> bool {
    !install::is_member(data_dir)
        && match client.call_once(GetCluster {}) {
            Ok(view) => !view.initialized,
            Err(failure) => failure.is(ErrorCode::Unreachable),
        }
}

/// Deletes a deployment through the daemon, so that its replicas stop in the right order.
fn delete(globals: &Globals, client: &Client, name: &str, volumes: bool) -> Result<(), Failure> {
    notice(globals, &format!("Deleting deployment {name}"));
    let query = if volumes { purge_query(client)? } else { DeleteQuery::default() };
    let deleted = client.call(DeleteDeployment { name: name.to_owned(), query })?;
    work::announce(globals, &deleted.work);
    for warning in &deleted.warnings {
        let hint = warning.detail("hint").map(|hint| format!("; {hint}")).unwrap_or_default();
        notice(globals, &format!("Warning: {}{hint}", warning.message));
    }
    reach(globals, client, &wait_for(name, WaitFor::Deleted, None, DELETE_TIMEOUT))
}
