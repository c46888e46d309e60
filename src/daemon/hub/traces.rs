//! Shows applied entries and the runtime's effects to the traces, if tracing is on.

use super::Inner;
use crate::traces::ChangeTraces;
use jaco_model::NodeId;
use jaco_runtime_core::Effect;
use jaco_traces::Tracer;
use jaco_wiring::{AppliedEntry, EffectRouter};

/// Returns the traces of a member, and makes its router report to them.
pub(super) fn attach(me: &NodeId, router: &mut EffectRouter) -> Option<ChangeTraces> {
    let tracer = Tracer::installed()?;
    router.report_entries();
    Some(ChangeTraces::new(tracer, me))
}

impl Inner {
    pub(super) fn trace_entry(&mut self, entry: &AppliedEntry) {
        if let Some(traces) = &mut self.traces {
            traces.applied(self.clock.mono(), entry, self.member.state());
        }
    }

    pub(super) fn run_on_engine(&self, effect: Effect) {
        let start = |traces: &ChangeTraces| traces.operations.start(self.clock.mono(), &effect);
        let observer = self.traces.as_ref().and_then(start);
        self.engine.run_observed(effect, observer);
    }
}
