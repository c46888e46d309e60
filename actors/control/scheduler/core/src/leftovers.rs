//! Removal of a service that has instances on down nodes.
//!
//! | a retired instance on a down node | keeps its slot, and so the name of its deployment |
//! |---|---|
//! | that writes to a volume or a host directory | until the node returns or is removed |
//! | of a singleton | until its lease has expired; without a lease, like one with data |
//! | any other | not at all; the node removes the container when it returns |
//!
//! Tested by `tests/testdata/32_leftovers.txt`.

use crate::pass::Pass;
use crate::slot_view::SlotView;
use jaco_model::command::Step;
use jaco_model::entity::Instance;
use jaco_model::{ErrorCode, Fault, level};

impl<'a> Pass<'a> {
    /// Removes a slot whose instances are all retired and on down nodes, or records why it stays.
    pub(crate) fn remove_abandoned(&mut self, slot: &SlotView<'a>) {
        let n_instances = self.state.instances_of(&slot.id).count();
        if n_instances == 0 || slot.abandoned.len() < n_instances {
            return;
        }
        // Do not short-circuit: the timer of every lease must be started.
        let waiting =
            slot.abandoned.iter().fold(None, |reason, it| self.reason_to_keep(it).or(reason));
        if waiting.is_none() && self.state.feature_level() >= level::LEFTOVERS {
            self.push(Step::RemoveReplica { replica: slot.id.clone() });
        } else if waiting != slot.stored_reason() {
            self.push(Step::Explain { replica: slot.id.clone(), waiting });
        }
    }

    fn reason_to_keep(&mut self, instance: &Instance) -> Option<Fault> {
        let spec = self.state.spec_of(instance)?;
        if spec.writes_data() {
            let host = jaco_state::host_of(self.state, &instance.node);
            let message = format!("{host} is down, and the replica may still write its data there");
            let hint = format!("bring {host} back, or run `jaco node remove --force {host}`");
            return Some(
                Fault::new(ErrorCode::NodeLost, message).with("host", host).with("hint", hint),
            );
        }
        self.await_lease(instance).filter(|_| spec.singleton || instance.status.leased)
    }
}
