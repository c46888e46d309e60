//! Performs the look-ups of the core that follows image tags.

use super::Hub;
use jaco_image_follow_core::{Input, TagLookup};
use jaco_kit::task;
use jaco_kit_core::OpId;
use jaco_runtime::engine_unavailable;

impl Hub {
    /// Asks the registry in a task, and passes its answer to the core.
    pub(super) fn look_up_tag(&self, op: OpId, lookup: TagLookup) {
        let inner = self.inner.borrow();
        let images = inner.channels.images.borrow().clone();
        let core = inner.shells.image_follow.clone();
        task::spawn_local(task::operation(async move {
            let result = match images {
                Some(images) => images.look_up_tag(&lookup).await,
                None => Err(engine_unavailable()),
            };
            core.send(Input::LookedUp { op, result });
        }));
    }
}
