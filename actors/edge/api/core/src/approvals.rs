//! Refuses the items of a followed commit that nobody has approved.
//!
//! Tested by `src/tests/follows/approvals.rs` of the API.

use crate::Decision;
use crate::data::data_owner::sharing_question;
use jaco_endpoints::view::Warning;
use jaco_model::access::Rights;
use jaco_model::command::ApplyDeployment;
use jaco_model::entity::{Approval, Consent, DataChoice};
use jaco_model::{ErrorCode, Fault};
use jaco_queries::ask_to_drop_guards;
use jaco_state::{Candidate, ReachItem, State, beyond_reach};
use std::collections::BTreeSet;

/// The approval of one commit.
#[derive(Clone, Copy, Debug)]
pub struct Approved<'a> {
    approval: &'a Approval,
}

impl<'a> Approved<'a> {
    pub fn new(approval: &'a Approval) -> Approved<'a> {
        Approved { approval }
    }

    /// Checks the routes from labels, which their former proxy may have protected.
    pub fn check_routes(self, risks: &[String]) -> Result<(), Fault> {
        self.check(risks.to_vec(), Consent::ask_about_routes)
    }

    /// Checks the changes to data. A flag that a person has chosen approves those that offered it.
    pub fn check_data(self, decision: &Decision) -> Result<(), Fault> {
        let choices = &self.approval.choices;
        let is_chosen = |change: &Warning| {
            DataChoice::offered_by(change).iter().any(|choice| choices.contains(choice))
        };
        let unasked = decision.data_changes().filter(|change| !is_chosen(change));
        let changes = unasked.map(|change| change.message.clone()).collect();
        self.check(changes, |open| Consent::ask_about_data("the commit", open))
    }

    /// Checks what a command takes from outside its deployment. It was decided with the rights that
    /// the approval lends, and those admit more than was shown. `own` are the rights of the follow.
    pub fn check_reach(
        self,
        state: &State,
        own: &Rights,
        command: &ApplyDeployment,
    ) -> Result<(), Fault> {
        if own.deploys_all() || !self.approval.widen(own).deploys_all() {
            return Ok(());
        }
        let spec = &command.spec;
        let mut added = Vec::from_iter(state.added_reach_with_images(spec, &command.images));
        if self.approval.choices.contains(&DataChoice::AdoptVolumes) {
            // The refusal that offered the flag has named these.
            for volume in spec.volumes.values().filter(|volume| volume.adopted().next().is_some()) {
                let adopted = ReachItem::new("volume", &volume.name).to_string();
                added.retain(|item| item.to_string() != adopted);
            }
        }
        self.check(added, |open| beyond_reach(&spec.name, open))
    }

    /// Makes the items approvable for which a decision has refused the follow's own rights.
    pub fn offer_additions(self, refusal: &mut Fault) {
        if let Some(additions) = refusal.additions() {
            *refusal = self.approval.offer(refusal.clone(), additions.split(", "));
        }
        if let Some(changes) = refusal.privileged_changes() {
            *refusal = self.approval.offer(refusal.clone(), changes.split("; "));
        }
    }

    /// Like [`Approved::check_reach`], for the privileged right.
    pub fn check_privileges(
        self,
        state: &State,
        own: &Rights,
        command: &ApplyDeployment,
    ) -> Result<(), Fault> {
        if own.privileged || !self.approval.allows(Consent::Privileged) {
            return Ok(());
        }
        let ApplyDeployment { spec, images, .. } = command;
        let candidate =
            Candidate { spec, images: Some(images), privileged_volumes: &BTreeSet::new() };
        self.check(state.privileged_changes(candidate), |open| {
            let message =
                format!("this revision needs the privileged right to {}", open.join("; to "));
            Fault::new(ErrorCode::PrivilegedRequired, message).with("needs", "token")
        })
    }

    /// Checks the routes that lose an access rule, and the data that a second deployment would write.
    pub fn check_guards_and_sharing(self, decision: &Decision) -> Result<(), Fault> {
        let having = |is_wanted: fn(&Warning) -> bool| {
            Vec::from_iter(decision.warnings.iter().filter(|warning| is_wanted(warning)))
        };
        let messages = |warnings: &[&Warning]| {
            Vec::from_iter(warnings.iter().map(|warning| warning.message.clone()))
        };
        let guards = having(Warning::has_lost_guard);
        self.check(messages(&guards), ask_to_drop_guards)?;
        let shared = having(Warning::asks_to_share_data);
        self.check(messages(&shared), |open| {
            sharing_question(&Fault { message: open.join("; "), ..shared[0].clone() })
        })
    }

    /// `ask` builds a refusal that lists the given items in their order.
    fn check<Item: ToString>(
        self,
        mut items: Vec<Item>,
        ask: impl FnOnce(&[Item]) -> Fault,
    ) -> Result<(), Fault> {
        items.retain(|item| !self.approval.covers(&item.to_string()));
        if items.is_empty() {
            return Ok(());
        }
        let texts = Vec::from_iter(items.iter().map(ToString::to_string));
        Err(self.approval.offer(ask(&items), texts.iter().map(String::as_str)))
    }
}
