//! Fills the empty slots of a service, as far as its dependencies and its rollout allow.

use crate::cluster::displaced;
use crate::deploy::dependencies;
use crate::jobs::revision_jobs;
use crate::pass::decisions::{Decisions, Rollouts};
use crate::pass::placer::Placer;
use crate::pass::revisit::Revisit;
use crate::pass::service::Service;
use crate::pass::slot_view::SlotView;
use jaco_model::Fault;
use jaco_model::entity::RolloutState;
use jaco_state::State;
use std::cell::OnceCell;

/// Places an instance in each empty slot. A slot with a stopping instance waits until it has
/// stopped.
pub(crate) fn fill<'a>(
    state: &State,
    service: &mut Service<'a>,
    placer: &mut Placer<'a>,
    decisions: &mut Decisions<'_>,
    revisit: &mut Revisit,
) {
    let mut n_startable = n_startable(decisions.rollouts(), service);
    let conditions = Conditions::default();
    for index in 0..service.slots.len() {
        if decisions.steps_left() == 0 {
            return;
        }
        let slot = &service.slots[index];
        if !slot.leaving.is_empty() || slot.retired {
            revisit.mark_unsettled();
            continue;
        }
        if let Some(reason) = &slot.stranded {
            service.slots[index].waiting_reason = Some(reason.clone());
            continue;
        }
        if !slot.is_empty() || slot.is_interrupted() || n_startable == 0 {
            continue;
        }
        let checked = conditions.check(state, decisions.rollouts(), service, slot);
        match checked.and_then(|()| placer.fill(service, index, decisions)) {
            Ok(()) => n_startable -= 1,
            Err(reason) => service.slots[index].waiting_reason = Some(reason),
        }
    }
}

/// Returns the number of instances that may start now.
fn n_startable(rollouts: &Rollouts<'_>, service: &Service<'_>) -> usize {
    let Some(rollout) = rollouts.get(&service.key) else {
        return revision_jobs::n_startable(service);
    };
    match rollout.state {
        // An aborted revision is about to be rolled back, so it gets no new instances.
        RolloutState::Aborted if rollout.to == service.record.number => 0,
        RolloutState::Paused if revision_jobs::has_failed(service) => 0,
        _ => revision_jobs::n_startable(service),
    }
}

/// The `depends_on` conditions of one service, each evaluated at most once for all its slots.
#[derive(Default)]
struct Conditions {
    first_unmet: OnceCell<Option<Fault>>,
    first_starting: OnceCell<Option<Fault>>,
}

impl Conditions {
    /// Fails while the slot's next instance must wait for a dependency.
    fn check<'a>(
        &self,
        state: &State,
        rollouts: &Rollouts<'_>,
        service: &Service<'a>,
        slot: &SlotView<'a>,
    ) -> Result<(), Fault> {
        let Service { deployment, record, spec, .. } = *service;
        let first_unmet = || dependencies::first_unmet(state, deployment, spec);
        let first_starting = || dependencies::first_starting(state, &record.spec, spec);
        let must_wait = dependencies::apply_to(service, slot)
            && displaced::instance(state, rollouts, service, slot).is_none();
        if must_wait && let Some(reason) = self.first_unmet.get_or_init(first_unmet) {
            return Err(reason.clone());
        }
        if (must_wait || slot.is_restarted())
            && let Some(reason) = self.first_starting.get_or_init(first_starting)
        {
            return Err(reason.clone());
        }
        Ok(())
    }
}
