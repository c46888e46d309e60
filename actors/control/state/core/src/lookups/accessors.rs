//! Accessors of the rules' types that only other crates call.

use crate::ownership::DataUser;
use crate::{FollowedImage, State, Work, WorkEntity};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{InstanceId, WallMs};

impl<'a> Work<'a> {
    /// Returns the name by which commands take it: that of its run, replica or data group.
    pub fn name(&self) -> String {
        match self.entity {
            WorkEntity::Instance { run: Some(run), .. } | WorkEntity::Run(run) => {
                run.id.to_string()
            }
            WorkEntity::Instance { instance, run: None } => instance.id.replica.to_string(),
            WorkEntity::Operation(operation) => operation.group.to_string(),
        }
    }

    /// Returns the instance in whose container it runs.
    pub fn container(&self) -> Option<&'a InstanceId> {
        match self.entity {
            WorkEntity::Instance { instance, .. } => Some(&instance.id),
            WorkEntity::Run(run) => run.instance.as_ref(),
            WorkEntity::Operation(_) => None,
        }
    }
}

impl<'a> DataUser<'a> {
    /// Returns the current revision of its deployment, unless that is being deleted.
    pub fn current<'s>(&self, state: &'s State) -> Option<&'s DeploymentSpec> {
        state.live_spec(&self.spec.name)
    }
}

impl<'a> FollowedImage<'a> {
    /// Returns the digest of which `notify` tells, unless it runs or was rolled back.
    pub fn available_update(&self) -> Option<&'a str> {
        if !self.setting.notify || self.pause.is_some() || self.tag.skipped_head().is_some() {
            return None;
        }
        self.tag.head.as_deref().filter(|head| !self.runs(head))
    }

    /// Returns true if [`jaco_model::command::TagStep::Advance`] would have an effect.
    pub fn can_advance(&self, now: WallMs) -> bool {
        self.next_step(now).is_some()
    }
}
