//! Load samples on their way to the schedulers of all members.

use crate::member::{Member, deliver};
use crate::step::{Delivery, Step};
use jaco_kit_core::Now;
use jaco_model::NodeId;
use jaco_model::load::NodeLoad;
use std::time::Duration;

/// Two rounds of probes carry each sample; the others stay small.
const CARRIED_FOR: Duration = Duration::from_secs(1);

impl Member {
    /// Takes a sample of this node's load.
    pub fn load_sampled(&mut self, now: Now, load: NodeLoad) -> Vec<Step> {
        let step = tell_load(&self.me.node, &load);
        self.load = Some((load, now.mono));
        vec![step]
    }

    /// The sample that probes and their answers carry now.
    pub(crate) fn fresh_load(&self, now: Now) -> Option<Box<NodeLoad>> {
        let (load, at) = self.load.as_ref()?;
        (now.mono.since(*at) < CARRIED_FOR).then(|| Box::new(load.clone()))
    }
}

pub(crate) fn tell_load(node: &NodeId, load: &NodeLoad) -> Step {
    deliver(Delivery::Scheduler(jaco_scheduler::Input::LoadSampled(node.clone(), load.clone())))
}
