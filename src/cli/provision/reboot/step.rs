//! Decides the next step in the turn of one host. It has no I/O.
//!
//! | mark | rebooted | waits for | steps |
//! |---|---|---|---|
//! | not begun | no | another host's turn, and a whole cluster | `Begin` |
//! | begun | no | each standby that takes over, the drain, and the other nodes | `SwitchOver`, `Drain`, `Force`, `Reboot` |
//! | begun | yes | the node, its replicas, and a whole cluster | `Uncordon`, `Cordon`, `Finish` |
//! | not begun | yes, by the user | nothing | `Finish` |
//!
//! Leadership needs no step, because a daemon hands it over when its host shuts down.

use super::cluster::{Cluster, GapKind};
use super::mark::{self, Availability, Mark};
use crate::output::work;
use jaco_endpoints::view::{LabelNodeRequest, NodeCondition, NodeView, WorkView};
use jaco_model::{ErrorCode, Fault};

const ALL_GAPS: [GapKind; 4] =
    [GapKind::Nodes, GapKind::Replicas, GapKind::Standbys, GapKind::Entry];

/// The result of one look at something that is awaited.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Look<T> {
    Found(T),
    /// The obstacle, as a clause.
    Waiting(String),
}

/// A change to the cluster or the host.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Store this mark.
    Begin(Mark),
    SwitchOver {
        group: String,
        to: String,
    },
    Drain,
    /// Force the drain that is under way.
    Force,
    Reboot,
    Uncordon,
    Cordon,
    /// Remove the mark with this request.
    Finish(LabelNodeRequest),
}

/// The facts about a turn that the cluster lacks.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// The boot id that the host had when it was last asked.
    pub(super) boot_id: String,
    /// True if this run has drained the node.
    pub(super) has_drained: bool,
    /// True if the user has given `--force`.
    pub(super) may_force: bool,
    /// True if this run has forced the drain.
    pub(super) has_forced: bool,
    /// The cluster's time when this run has asked for the reboot. RFC 3339.
    pub(super) rebooted_at: Option<String>,
}

pub(super) fn next(
    cluster: &Cluster,
    host: &str,
    progress: &Progress,
) -> Result<Look<Step>, Fault> {
    let marked = cluster.node(host).and_then(|node| Some((node, Mark::of(node)?)));
    let Some((node, mark)) = marked else {
        let message = format!("another command has finished or given up the reboot of {host}");
        return Err(Fault::new(ErrorCode::Conflict, message));
    };
    let has_rebooted = progress.boot_id != mark.boot_id;
    let decision = Decision { cluster, node, mark: &mark, progress };
    match mark.before {
        None if has_rebooted => Ok(Look::Found(Step::Finish(mark::removing(node)))),
        None => Ok(decision.before_turn()),
        Some(before) if has_rebooted => Ok(decision.after_reboot(before)),
        Some(_) => decision.before_reboot(),
    }
}

struct Decision<'a> {
    cluster: &'a Cluster,
    node: &'a NodeView,
    mark: &'a Mark,
    progress: &'a Progress,
}

impl Decision<'_> {
    fn before_turn(&self) -> Look<Step> {
        if let Some(other) = mark::begun(&self.cluster.view).next() {
            return Look::Waiting(format!("the reboot of {} is unfinished", other.hostname));
        }
        let before = Some(Availability::of(self.node));
        self.once_whole(&ALL_GAPS, Step::Begin(Mark { before, ..self.mark.clone() }))
    }

    fn before_reboot(&self) -> Result<Look<Step>, Fault> {
        let host = &self.node.hostname;
        if !self.cluster.can_drain(host) {
            return Ok(self.once_whole(&[GapKind::Nodes], Step::Reboot));
        }
        if Availability::of(self.node) != Availability::Drained {
            return self.before_drain();
        }
        if !self.node.conditions.contains(&NodeCondition::Drained) {
            return self.during_drain();
        }
        // Commits would wait for a standby that vanishes while it is in sync.
        let mut held =
            self.cluster.standbys().filter(|standby| standby.node.as_ref() == Some(host));
        if let Some(standby) = held.find(|standby| standby.is_in_sync()) {
            return Ok(Look::Waiting(format!("{} has not left sync", standby.group)));
        }
        Ok(self.once_whole(&[GapKind::Nodes], Step::Reboot))
    }

    fn before_drain(&self) -> Result<Look<Step>, Fault> {
        let host = &self.node.hostname;
        if self.progress.has_drained {
            let message = format!("the drain of {host} was cancelled");
            return Err(Fault::new(ErrorCode::Conflict, message).with("operation", "uncordon"));
        }
        Ok(match self.cluster.switchovers(host).first() {
            Some((standby, to)) if standby.is_whole() => {
                Look::Found(Step::SwitchOver { group: standby.group.clone(), to: (*to).to_owned() })
            }
            Some((standby, _)) => {
                Look::Waiting(format!("the standby of {} is being filled", standby.group))
            }
            None => Look::Found(Step::Drain),
        })
    }

    /// A reboot stops a replica that fits on no other node anyway, so the drain is forced for it. That
    /// would end a job, and override a paused rollout, so neither may be left.
    fn during_drain(&self) -> Result<Look<Step>, Fault> {
        let Progress { may_force, has_forced, .. } = *self.progress;
        if may_force && !has_forced {
            return Ok(Look::Found(Step::Force));
        }
        let must_stay = |view: &WorkView| {
            work::is_replica(view) && self.cluster.fits_nowhere(&view.name, &self.node.hostname)
        };
        let mut rest = self.node.clone();
        rest.remaining.retain(|view| !must_stay(view));
        work::check_unblocked(&rest, "drain")?;
        let remaining = &self.node.remaining;
        if !has_forced && remaining.iter().any(must_stay) && remaining.iter().all(work::is_replica)
        {
            return Ok(Look::Found(Step::Force));
        }
        Ok(Look::Waiting(work_left(self.node)))
    }

    fn after_reboot(&self, before: Availability) -> Look<Step> {
        let present = Availability::of(self.node);
        if present == Availability::Drained && before != Availability::Drained {
            return self.once_whole(&[GapKind::Nodes], Step::Uncordon);
        }
        if let Some(replica) = self.replica_of_last_boot() {
            return Look::Waiting(format!("{replica} has not started again"));
        }
        // A cordoned node would not get back the replicas that have waited for it.
        if present == Availability::Active && before == Availability::Cordoned {
            return self.once_whole(&[GapKind::Nodes, GapKind::Replicas], Step::Cordon);
        }
        self.once_whole(&ALL_GAPS, Step::Finish(mark::removing(self.node)))
    }

    /// Returns a replica that counts as ready only because its node has not reported since the boot.
    fn replica_of_last_boot(&self) -> Option<&str> {
        let rebooted_at = self.progress.rebooted_at.as_ref()?;
        let mut replicas = self.cluster.status.replicas.iter();
        let outdated = replicas.find(|replica| {
            replica.host == self.node.hostname
                && replica.ready
                && replica.started_at.as_ref().is_some_and(|time| time < rebooted_at)
        })?;
        Some(outdated.id.as_str())
    }

    /// Returns `step` once no gap of these kinds is left, apart from the accepted ones.
    fn once_whole(&self, kinds: &[GapKind], step: Step) -> Look<Step> {
        let mut gaps = self.cluster.gaps();
        gaps.retain(|gap| gap.key.as_ref().is_none_or(|key| !self.mark.accepted.contains(key)));
        match gaps.into_iter().find(|gap| kinds.contains(&gap.kind)) {
            Some(gap) => Look::Waiting(gap.text),
            None => Look::Found(step),
        }
    }
}

fn work_left(node: &NodeView) -> String {
    let summary = work::summary(node);
    if summary.is_empty() {
        return "the drain is unfinished".to_owned();
    }
    let obstacles = work::obstacles(node);
    if obstacles.is_empty() {
        return format!("the drain waits for {summary}");
    }
    let obstacles = obstacles.join("; ");
    format!("the drain waits for {summary} ({obstacles}); --force stops what cannot move")
}
