//! [`Turn`]: performs the steps of one host, and says where a failure has left it.

use super::Request;
use super::cluster::Cluster;
use super::machine::Machine;
use super::mark::{self, Availability, Mark};
use super::step::{self, Look, Progress, Step};
use super::wait::{self, fetch, fetch_groups};
use crate::connect::client::Client;
use crate::output::{eprint_line, notice, visitors, work};
use crate::verbs::deploy::apply::print_warning;
use crate::wait::canceled;
use crate::wait::moves::Move;
use crate::{Failure, Globals, Outcome};
use jaco_endpoints::view::{DrainNodeRequest, MoveRequest, OperationView, WorkKind, WorkView};
use jaco_endpoints::{CordonNode, DrainNode, LabelNode, MoveService, PlanDrain, UncordonNode};
use jaco_model::{ErrorCode, Fault};

const REPEAT: &str = "run the command again: it finishes this host, and skips those that are done";

/// The means for the turn of each host.
pub(super) struct Turn<'a> {
    pub(super) globals: &'a Globals,
    pub(super) client: &'a Client,
    pub(super) request: &'a Request,
}

impl Turn<'_> {
    /// Takes a host through its reboot, and adds the groups that it switches over to `switched`.
    pub(super) fn take(&self, machine: &Machine<'_>, switched: &mut Vec<String>) -> Outcome {
        let host = &machine.facts.name;
        let mut now = format!("{host} is as it was");
        self.perform_steps(machine, switched, &mut now).map_err(|mut failure| {
            match &mut failure {
                Failure::Fault(body) => {
                    // A failed move says where its data is.
                    let earlier = body.error.details.insert("now".to_owned(), now.clone());
                    let now = earlier.map_or(now.clone(), |earlier| format!("{earlier}; {now}"));
                    body.error = body.error.clone().with("now", now).with("next", REPEAT);
                }
                Failure::Silent(_) => eprint_line(&format!("{now}; {REPEAT}")),
            }
            failure
        })
    }

    /// Keeps the state of the host in `now`, as a clause.
    fn perform_steps(
        &self,
        machine: &Machine<'_>,
        switched: &mut Vec<String>,
        now: &mut String,
    ) -> Outcome {
        let host = &machine.facts.name;
        let name = || host.clone();
        let may_force = self.request.force;
        let mut progress =
            Progress { boot_id: machine.boot_id()?, may_force, ..Progress::default() };
        self.until(host, || Ok(machine.look_for_daemon()))?;
        loop {
            let (step, cluster) = self.until(host, || {
                let cluster = fetch(self.client)?;
                *now = describe(&cluster, host, &progress);
                Ok(match step::next(&cluster, host, &progress)? {
                    Look::Found(step) => Look::Found((step, cluster)),
                    Look::Waiting(obstacle) => Look::Waiting(obstacle),
                })
            })?;
            match step {
                Step::Begin(mark) => self.begin(host, mark)?,
                Step::SwitchOver { group, to } => {
                    self.switch_over(&cluster, host, &group, to)?;
                    switched.push(group);
                }
                Step::Drain => {
                    progress.has_forced = self.drain(&cluster, host)?;
                    progress.has_drained = true;
                    *now = format!("{host} is being drained, and has not rebooted");
                }
                Step::Force => {
                    self.say(host, "stopping what cannot move, until the host is back");
                    self.request_drain(host, true)?;
                    progress.has_forced = true;
                }
                Step::Reboot => {
                    self.say(host, "rebooting");
                    machine.reboot(&progress.boot_id)?;
                    *now = format!("{host} was told to reboot, and its node is not back");
                    let old = progress.boot_id;
                    progress.boot_id = self.until(host, || Ok(machine.look_for_boot(&old)))?;
                    progress.rebooted_at = cluster.view.time;
                    self.until(host, || Ok(machine.look_for_daemon()))?;
                }
                Step::Uncordon => drop(self.client.call(UncordonNode { name: name() })?),
                Step::Cordon => drop(self.client.call(CordonNode { name: name() })?),
                Step::Finish(body) => {
                    self.client.call(LabelNode { name: name(), body })?;
                    self.say(host, "rebooted");
                    return Ok(());
                }
            }
        }
    }

    /// Stores the mark, and takes it back if another run has begun another host meanwhile. Of two such
    /// runs, the later one sees both marks.
    fn begin(&self, host: &str, mark: Mark) -> Outcome {
        self.client.call(LabelNode { name: host.to_owned(), body: mark.storing() })?;
        if mark::begun(&fetch(self.client)?.view).any(|node| node.hostname != host) {
            let body = Mark { before: None, ..mark }.storing();
            self.client.call(LabelNode { name: host.to_owned(), body })?;
        }
        Ok(())
    }

    /// Moves a group to its standby, or follows the move that an earlier run has started.
    fn switch_over(&self, cluster: &Cluster, host: &str, group: &str, to: String) -> Outcome {
        let Turn { globals, client, request } = *self;
        self.say(host, &format!("switching {group} over to {to}"));
        let groups = fetch_groups(client, cluster)?;
        let Some(found) = groups.into_iter().find(|listed| listed.group == group) else {
            return Err(Fault::new(ErrorCode::NotFound, format!("{group} is gone")).into());
        };
        let name = group.split('/').next().unwrap_or_default().to_owned();
        let (service, replica) = (found.service, found.replica);
        let body = MoveRequest { service, replica, to: Some(to), ..MoveRequest::default() };
        let operation = client.call_promptly(MoveService { name, body })?;
        if operation.id == OperationView::NO_ID {
            return Ok(());
        }
        operation.warnings.iter().for_each(|warning| print_warning(globals, warning));
        let mut watched = Move::new(operation);
        watched.await_end(globals, client, |_| Ok(())).unwrap_or_else(|| Err(canceled()))?;
        if let Some(fault) = watched.fault() {
            return Err(fault.into());
        }
        watched.await_services(globals, client, request.limit)
    }

    /// Starts the drain, and returns true if it is forced. It is so for data without a standby, which
    /// then stops cleanly, while the other replicas and the entry still move away.
    fn drain(&self, cluster: &Cluster, host: &str) -> Result<bool, Failure> {
        self.say(host, "draining");
        match self.request_drain(host, self.request.force) {
            Ok(()) => Ok(self.request.force),
            Err(failure) if failure.is(ErrorCode::InUse) => {
                if cluster.staying(&fetch_groups(self.client, cluster)?, host).is_empty() {
                    return Err(failure);
                }
                self.await_runs(host)?;
                self.request_drain(host, true)?;
                Ok(true)
            }
            Err(failure) => Err(failure),
        }
    }

    fn request_drain(&self, host: &str, force: bool) -> Outcome {
        let body = DrainNodeRequest { force, ..DrainNodeRequest::default() };
        let node = self.client.call_promptly(DrainNode { name: host.to_owned(), body })?;
        // Its warnings are about the protection that the cluster lacks until the node is back.
        work::announce(self.globals, &node.work);
        visitors::announce(self.globals, &node.visitors);
        Ok(())
    }

    /// Waits for the runs that a forced drain would end.
    fn await_runs(&self, host: &str) -> Outcome {
        let kinds =
            [WorkKind::Job, WorkKind::ScheduledRun, WorkKind::OneOffRun, WorkKind::ReplicaCommand];
        self.until(host, || {
            let body = DrainNodeRequest { force: true, ..DrainNodeRequest::default() };
            let plan = self.client.call_promptly(PlanDrain { name: host.to_owned(), body })?;
            let is_run = |work: &&WorkView| kinds.contains(&work.kind) && work.host.is_some();
            Ok(match plan.work.iter().find(is_run) {
                Some(run) => {
                    Look::Waiting(format!("{} is running; --force ends it", run.description))
                }
                None => Look::Found(()),
            })
        })
    }

    fn until<T>(
        &self,
        host: &str,
        look: impl FnMut() -> Result<Look<T>, Failure>,
    ) -> Result<T, Failure> {
        wait::until(self.globals, self.client, host, self.request.limit, look)
    }

    fn say(&self, host: &str, text: &str) {
        notice(self.globals, &format!("{host}: {text}"));
    }
}

/// Returns a clause such as `a is drained, and has not rebooted`.
fn describe(cluster: &Cluster, host: &str, progress: &Progress) -> String {
    let Some(node) = cluster.node(host) else { return format!("{host} is no longer a member") };
    let availability = Availability::of(node).word();
    match Mark::of(node) {
        Some(mark) if mark.boot_id == progress.boot_id => {
            format!("{host} is {availability}, and has not rebooted")
        }
        Some(_) => format!("{host} has rebooted, and is {availability}"),
        None => format!("{host} is {availability}"),
    }
}
