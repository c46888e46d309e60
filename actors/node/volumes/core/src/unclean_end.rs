//! [`StartRecord`]: keeps a standby as it is until its primary has started after a boot.
//!
//! A host that loses its power may return with damaged files, because a disk has lied about a flush or
//! a program has asked for none. The standby is then the last good copy, and a refresh would overwrite
//! it within seconds. JACO cannot check the files of every program, but each program does when it
//! starts. So the source notes which writers run, and after a boot it sends nothing until each of
//! them has started again and stayed up.

use jaco_model::entity::Instance;
use jaco_model::{ErrorCode, Fault, Millis, ServiceName, prose};
use jaco_state::{DataGroup, State};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A container without a health check is ready at once, also one that ends a moment later.
const STAYS_UP_FOR: Millis = Millis::secs(5);

/// The services of a group that write its data on this node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartRecord {
    boot_id: String,
    running: BTreeSet<ServiceName>,
    /// Those that ran when an earlier boot ended, and have not started since.
    awaited: BTreeSet<ServiceName>,
}

impl StartRecord {
    /// Takes over the present boot, and the services that run in it.
    pub fn update(&mut self, state: &State, group: &DataGroup, boot_id: &str) {
        if self.boot_id != boot_id {
            boot_id.clone_into(&mut self.boot_id);
            self.awaited.append(&mut self.running);
        }
        // A service that has left the group, or has no data any more, proves nothing by a start.
        self.awaited.retain(|service| writes_data(state, group, service));
        let ready = ready_writers(state, group).into_iter();
        self.running = ready.map(|instance| instance.service.clone()).collect();
    }

    /// Returns the instances about which [`StartRecord::observe`] has to be told. The state alone will
    /// not do, because right after a boot it still shows the processes that have ended.
    pub fn candidates<'a>(&self, state: &'a State, group: &DataGroup) -> Vec<&'a Instance> {
        let mut ready = ready_writers(state, group);
        ready.retain(|instance| self.awaited.contains(&instance.service));
        ready
    }

    /// Takes the time for which the engine says that the process of a candidate has run.
    pub fn observe(&mut self, instance: &Instance, uptime: Option<Millis>) {
        if uptime >= Some(STAYS_UP_FOR) {
            self.awaited.remove(&instance.service);
        }
    }

    /// Fails while the data of the group must not replace its standby.
    pub fn check(&self, group: &DataGroup) -> Result<(), Fault> {
        if self.awaited.is_empty() {
            return Ok(());
        }
        let message = format!(
            "{} has not started since its host booted, so its files may be damaged, and the standby \
             stays as it is",
            prose::list(&self.awaited)
        );
        let hint = format!(
            "`jaco why {}` says what keeps it from starting; if its files are damaged, `jaco volume \
             ls` shows the number of the standby's copy, and `{} --copy N` goes on from that",
            group.key.deployment,
            group.promote_command()
        );
        Err(Fault::new(ErrorCode::VolumeWaiting, message).with("hint", hint))
    }
}

fn ready_writers<'a>(state: &'a State, group: &DataGroup) -> Vec<&'a Instance> {
    let mut instances = state.group_instances(group);
    instances.retain(|instance| {
        Some(&instance.node) == group.node.as_ref()
            && instance.status.state.is_ready()
            && instance.run.is_none()
            && state.job_of(instance).is_none()
            && writes_data(state, group, &instance.service)
    });
    instances
}

fn writes_data(state: &State, group: &DataGroup, name: &ServiceName) -> bool {
    let Some(revision) = state.current(&group.key.deployment) else { return false };
    let Some(service) = revision.spec.services.get(name) else { return false };
    let has_anonymous_volumes = revision.with_anonymous_volumes.contains(name);
    group.services.contains(name) && (service.writes_data() || has_anonymous_volumes)
}
