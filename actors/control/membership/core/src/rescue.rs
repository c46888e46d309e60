//! Decides whether this node may become the only voter, or follow a survivor that has.

use crate::lineage::{continuation, is_superseded};
use crate::messages::{LineageReport, LogReport, Standing};
use jaco_model::entity::{ImagePin, Lineage, Node};
use jaco_model::{ContentId, DeploymentName, ErrorCode, Fault, NodeId};
use jaco_queries::{content_names, content_users, take_over_commands};
use jaco_state::{State, host_of};
use jaco_views::{RecoverRequest, RecoveryView, SurvivorView};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The result of asking another member for its log.
#[derive(Clone, Debug)]
pub enum Contact {
    Survivor(LogReport),
    /// Its release is too old, or only its join API responds. `leads` is true if it has a leader.
    Undescribed {
        leads: bool,
    },
    /// It is in a lineage that supersedes this node's.
    Ahead {
        epoch: u64,
        has_leader: bool,
    },
    Absent,
}

impl Contact {
    /// Adds the member's report on its join API, which responds also if the peer port does not.
    pub fn add_report(&mut self, own: Lineage, state: &State, report: &LineageReport) {
        let epoch = report.lineage().epoch;
        let has_leader = report.has_leader;
        if is_superseded(own, state, report) {
            *self = Contact::Ahead { epoch, has_leader };
        } else if matches!(self, Contact::Absent | Contact::Undescribed { .. })
            && report.lineage() == own
        {
            *self = Contact::Undescribed { leads: has_leader };
        }
    }
}

/// The facts on which a rescue is decided.
#[derive(Debug)]
pub struct Survey<'a> {
    /// The state at the end of this node's log.
    pub state: &'a State,
    pub own: LogReport,
    /// The user commands beyond this node's commit index.
    pub uncommitted: Vec<String>,
    pub others: BTreeMap<NodeId, Contact>,
}

impl Survey<'_> {
    /// Describes the survivors, and what a rescue from this node would commit and lack.
    ///
    /// # Errors
    /// If a reachable member has a leader.
    pub fn view(&self) -> Result<RecoveryView, Fault> {
        self.check_leaderless()?;
        let reports = || [&self.own].into_iter().chain(self.survivors().map(|(_, report)| report));
        let mut survivors: Vec<SurvivorView> = reports().map(|report| report.log.clone()).collect();
        survivors.sort_by(|a, b| a.host.cmp(&b.host));
        let position = |survivor: &SurvivorView| {
            (survivor.last_term, survivor.last_index, *survivor == self.own.log)
        };
        let best = survivors
            .iter()
            .rev()
            .max_by_key(|survivor| position(survivor))
            .unwrap_or(&self.own.log);
        let is_lost = |id: &ContentId| !reports().any(|report| report.content.contains(id));
        let may_be_held =
            |id: &ContentId| reports().any(|report| report.unreadable_content.contains(id));
        let mut lost_content = content_names(self.state, |id| is_lost(id) && !may_be_held(id));
        for report in reports() {
            let is_unreadable =
                |id: &ContentId| is_lost(id) && report.unreadable_content.contains(id);
            for name in content_names(self.state, is_unreadable) {
                lost_content.insert(format!("{name} ({} cannot read its copy)", report.log.host));
            }
        }
        let mut apply_again = BTreeSet::from_iter(content_users(self.state, is_lost));
        for (deployment, pin) in self.stranded_images() {
            lost_content.insert(format!("image {}", pin.reference));
            apply_again.insert(deployment);
        }
        Ok(RecoveryView {
            name: self
                .state
                .cluster
                .as_ref()
                .map(|cluster| cluster.name.clone())
                .unwrap_or_default(),
            host: self.own.log.host.clone(),
            epoch: self.own.log.epoch,
            last_index: self.own.log.last_index,
            best: best.host.clone(),
            undescribed: self.hosts(|contact| matches!(contact, Contact::Undescribed { .. })),
            absent: self
                .hosts(|contact| matches!(contact, Contact::Absent | Contact::Ahead { .. })),
            uncommitted: self.uncommitted.clone(),
            lost_content: Vec::from_iter(lost_content),
            apply_again: Vec::from_iter(apply_again.iter().map(ToString::to_string)),
            take_over: take_over_commands(self.state),
            recovered: false,
            survivors,
        })
    }

    /// Checks a request to continue from this node. Returns the epoch of the new lineage, which is
    /// above `yielded_to`.
    pub fn confirm(&self, request: &RecoverRequest, yielded_to: Option<u64>) -> Result<u64, Fault> {
        let view = self.view()?;
        let refuse = |field: &str, message: String, hint: &str| {
            let fault = Fault::new(ErrorCode::ValidationFailed, message);
            Err(fault.with("field", field).with("hint", hint))
        };
        let ahead = self.others.values().filter_map(|contact| match contact {
            Contact::Ahead { epoch, .. } => Some(*epoch),
            _ => None,
        });
        let ahead = ahead.chain(yielded_to).max();
        if request.confirm.as_ref() != Some(&view.name) {
            let message = format!("this cluster is called \"{}\"", view.name);
            refuse("confirm", message, "pass that name to --confirm")
        } else if request.force {
            Ok(view.epoch.max(ahead.unwrap_or_default()) + 1)
        } else if let Some(epoch) = ahead {
            let message = format!("the cluster was already rescued, and went on in epoch {epoch}");
            refuse("force", message, "--force continues from this node and makes that side stop")
        } else if view.best != view.host {
            let message = format!("{} has a better log than {}", view.best, view.host);
            refuse("force", message, "run the command there, or pass --force")
        } else if !view.undescribed.is_empty() {
            let message = format!("{} cannot describe its log", view.undescribed.join(", "));
            refuse("force", message, "upgrade JACO or open the peer port there, or pass --force")
        } else {
            Ok(view.epoch + 1)
        }
    }

    /// Returns the other survivors, which will follow by themselves.
    pub fn reachable(&self) -> BTreeSet<NodeId> {
        self.survivors().map(|(node, _)| node.clone()).collect()
    }

    /// Returns the local images of the services that only absent nodes may run. An apply stores no
    /// image that all such nodes have.
    fn stranded_images(&self) -> Vec<(&DeploymentName, &ImagePin)> {
        let is_left =
            |node: &&Arc<Node>| !matches!(self.others.get(&node.id), Some(Contact::Absent));
        let left = || self.state.nodes.values().filter(is_left);
        let mut stranded = Vec::new();
        for record in self.state.deployments.keys().filter_map(|name| self.state.current(name)) {
            for (name, pin) in record.images.iter().filter(|(_, pin)| pin.local) {
                let placement = record.spec.services.get(name).map(|service| &service.placement);
                let runs =
                    placement.is_some_and(|placement| left().any(|node| placement.admits(node)));
                if !runs && !self.state.images.contains_key(&pin.digest) {
                    stranded.push((&record.spec.name, pin));
                }
            }
        }
        stranded
    }

    fn survivors(&self) -> impl Iterator<Item = (&NodeId, &LogReport)> {
        self.others.iter().filter_map(|(node, contact)| match contact {
            Contact::Survivor(report) => Some((node, report)),
            _ => None,
        })
    }

    fn hosts(&self, is_meant: impl Fn(&Contact) -> bool) -> Vec<String> {
        let nodes = self.others.iter().filter(|(_, contact)| is_meant(contact));
        let hosts: BTreeSet<_> = nodes.map(|(node, _)| host_of(self.state, node)).collect();
        Vec::from_iter(hosts)
    }

    fn check_leaderless(&self) -> Result<(), Fault> {
        let mut led = self.hosts(|contact| match contact {
            Contact::Survivor(LogReport { has_leader, .. }) | Contact::Ahead { has_leader, .. } => {
                *has_leader
            }
            Contact::Undescribed { leads } => *leads,
            Contact::Absent => false,
        });
        led.extend(self.own.has_leader.then(|| self.own.log.host.clone()));
        let Some(host) = led.pop() else { return Ok(()) };
        let message = format!("{host} has a leader, so the cluster needs no rescue");
        let hint = "`jaco node remove --force HOST` removes a lost node, and `jaco node rejoin` \
                    repairs a damaged one";
        Err(Fault::new(ErrorCode::Conflict, message)
            .with("operation", "recover")
            .with("hint", hint))
    }
}

/// The number of commands that an error lists.
const LISTED_MAX: usize = 200;

/// Checks that a node of the lineage `own` may follow the reporting one, whose log lacks these of
/// its user commands. `discard` is the operator's consent to lose them.
pub fn check_lineage_change(
    own: Lineage,
    report: &LineageReport,
    lacking: &[String],
    discard: bool,
) -> Result<(), Fault> {
    let epoch = report.lineage().epoch;
    let fault = |code, message: String, hint: &str| {
        let fault = Fault::new(code, message).with("epoch", own.epoch).with("current_epoch", epoch);
        let mut listed = lacking.iter().take(LISTED_MAX).cloned().collect::<Vec<_>>();
        let more = lacking.len() - listed.len();
        listed.extend((more > 0).then(|| format!("and {more} more")));
        Err(fault.with_lost_commands(listed.join("\n")).with("hint", hint))
    };
    let hint = "`jaco cluster recover --discard` gives them up and follows";
    if report.standing != Standing::Member {
        let message =
            format!("the cluster was rescued, and goes on in epoch {epoch} without this node");
        fault(
            ErrorCode::EpochSuperseded,
            message,
            "`jaco node join` with a new token brings it back; check `docker ps` for its containers",
        )
    } else if discard {
        Ok(())
    } else if continuation(own, report).is_none() {
        let message = format!(
            "two survivors were rescued, and the other one goes on in epoch {epoch} without the \
             changes that were made on this side"
        );
        fault(ErrorCode::EpochConflict, message, hint)
    } else if lacking.is_empty() {
        Ok(())
    } else {
        let message =
            format!("the cluster goes on in epoch {epoch} without commands that this node has");
        fault(ErrorCode::EpochConflict, message, hint)
    }
}
