//! Restores and promotions: holds their slots stopped, and switches once nothing uses the old data.
//!
//! As with `jaco stop`, a service stops after those that depend on it, a job at work is stopped too,
//! and a one-shot that has done its work stays. An instance whose node cannot report is not
//! retired: the switch ends it, and if the restore fails it may yet return with its node.
//!
//! Tested by `tests/testdata/71_restores.txt` to `73_first_restores.txt`, and `tests/data.rs`.

use crate::pass::Pass;
use crate::reconcile_service::Service;
use crate::slot_view::SlotView;
use jaco_model::command::{DataStep, RunStep, Step};
use jaco_model::entity::{DataPhase, Desired, Instance, RevisionRecord};
use jaco_model::{ErrorCode, Fault};
use jaco_state::RestoreHold;

impl<'a> Pass<'a> {
    /// Takes the held slots out of the service's further decisions, and gives them their reason.
    /// Returns true if there were some, and no other slot is left.
    pub(crate) fn set_held_slots_aside(&mut self, service: &mut Service<'a>) -> bool {
        let (spec, own) = (&*service.record.spec, service.spec);
        let mut is_any_held = false;
        for hold in self.state.restore_holds(&spec.name) {
            let is_held = |it: &mut SlotView<'a>| hold.covers_slot(spec, own, &it.slot);
            for slot in service.slots.extract_if(.., is_held) {
                let waiting = Some(hold.reason());
                if slot.stored_reason() != waiting {
                    self.push(Step::Explain { replica: slot.id.clone(), waiting });
                }
                service.surplus.push(slot);
                is_any_held = true;
            }
        }
        is_any_held && service.slots.is_empty()
    }

    /// Takes the next step for each restore of a deployment that holds its group.
    pub(crate) fn reconcile_restores(&mut self, record: &RevisionRecord) {
        for hold in self.state.restore_holds(&record.spec.name) {
            let (lost, alive): (Vec<_>, Vec<_>) =
                hold.instances().into_iter().partition(|it| hold.is_lost(it));
            self.stop_in_order(record, &hold, &alive);
            if hold.operation.phase != DataPhase::Stopping {
                continue;
            }
            self.unsettled = true;
            // Do not short-circuit: the timer of every lease must be started.
            let leased = lost.iter().filter(|it| it.status.leased);
            let n_awaited = leased.filter_map(|it| self.await_lease(it)).count();
            if alive.is_empty() && n_awaited == 0 {
                self.push(Step::Data { change: DataStep::Switch { operation: hold.operation.id } });
            }
        }
    }

    fn stop_in_order(
        &mut self,
        record: &RevisionRecord,
        hold: &RestoreHold<'_>,
        all: &[&Instance],
    ) {
        for instance in all.iter().filter(|it| it.desired == Desired::Run) {
            let comes_first = |other: &&Instance| {
                record.spec.prerequisites_of(&other.service).contains(&instance.service)
            };
            match &instance.run {
                Some(run) => {
                    let message = format!("a restore replaces the data of {}", hold.group.key);
                    let cause = Fault::new(ErrorCode::RunCanceled, message);
                    self.push(Step::Run { change: RunStep::Abort { run: run.id.clone(), cause } });
                }
                None if all.iter().any(comes_first) => self.unsettled = true,
                None => self.retire(instance),
            }
        }
    }
}
