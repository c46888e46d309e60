//! [`BootRecord`]: finds out whether the host of a primary has booted without an orderly shutdown.
//!
//! A host that loses its power may return with damaged files, because a disk has lied about a flush or
//! a program has asked for none. The standby is then the last good copy, and a refresh would overwrite
//! it within seconds. So the source sends nothing until the state has its report of that boot, from
//! which on the state holds each standby until it has a clone (ADR 0119).
//!
//! | the last daemon of the earlier boot | a container that writes to a mount | the boot is |
//! |---|---|---|
//! | did not stop | | unclean |
//! | stopped | has an exit that the engine has recorded | clean |
//! | stopped for the host's shutdown | has none, and the engine has live-restore | clean |
//! | stopped | has none | unclean |
//!
//! Tested by `tests/volumes/boot_record.rs`.

use jaco_model::command::DataReport;
use jaco_model::entity::{GroupKey, UncleanBoot};
use jaco_model::{ErrorCode, Fault, Millis, NodeId, WallMs, level};
use jaco_runtime_core::ContainerFacts;
use jaco_state::State;
use serde::{Deserialize, Serialize};

/// The exit code that Docker gives a container whose process it finds gone at its own start.
const UNSEEN_EXIT_CODE: i64 = 255;

/// The note that each daemon of a source leaves for the next one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BootRecord {
    boot_id: String,
    /// `None` while the daemon runs, and so also after it has crashed or lost its power.
    stop: Option<DaemonStop>,
    /// The last unclean boot. It outlasts clean ones, because the state may lack it yet.
    unclean_boot_id: Option<String>,
}

/// The occasion of an orderly end of the daemon.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DaemonStop {
    /// The containers may run on for any time.
    Alone,
    WithHost,
}

impl BootRecord {
    /// Returns the record of a daemon that runs in a boot which is not known to be unclean.
    pub fn clean(boot_id: &str) -> BootRecord {
        BootRecord { boot_id: boot_id.to_owned(), stop: None, unclean_boot_id: None }
    }

    pub fn unclean(boot_id: &str) -> BootRecord {
        BootRecord { unclean_boot_id: Some(boot_id.to_owned()), ..BootRecord::clean(boot_id) }
    }

    /// Returns the record of the next daemon. `containers` are as that daemon has first found them.
    pub fn next(
        &self,
        boot_id: &str,
        containers: &[ContainerFacts],
        has_live_restore: bool,
    ) -> BootRecord {
        if self.boot_id != boot_id && !self.has_ended_cleanly(containers, has_live_restore) {
            return BootRecord::unclean(boot_id);
        }
        BootRecord { unclean_boot_id: self.unclean_boot_id.clone(), ..BootRecord::clean(boot_id) }
    }

    fn has_ended_cleanly(&self, containers: &[ContainerFacts], has_live_restore: bool) -> bool {
        // Any other code will do. A program that had to be killed still has its writes flushed.
        let has_no_exit = |container: &ContainerFacts| {
            container.running || container.exit_code == Some(UNSEEN_EXIT_CODE)
        };
        let mut writers = containers.iter().filter(|container| !container.mounts.is_empty());
        match self.stop {
            None => false,
            // Such an engine ends before the init system stops its containers, so it sees no exit.
            Some(DaemonStop::WithHost) if has_live_restore => true,
            Some(DaemonStop::Alone | DaemonStop::WithHost) => !writers.any(has_no_exit),
        }
    }

    pub fn stopped(&self, stop: DaemonStop) -> BootRecord {
        BootRecord { stop: Some(stop), ..self.clone() }
    }

    /// Returns true while the state lacks the last unclean boot of `me`. That may also be the state
    /// from which a new daemon starts, or one that a rescue has set back.
    pub fn is_unreported(&self, state: &State, me: &NodeId) -> bool {
        let reported = state.nodes.get(me).and_then(|node| node.unclean_boot_id.as_ref());
        self.unclean_boot_id.as_ref().is_some_and(|boot_id| reported != Some(boot_id))
    }

    pub fn due_report(&self, state: &State, me: &NodeId) -> Option<DataReport> {
        if !self.is_unreported(state, me) || state.feature_level() < level::UNCLEAN_BOOTS {
            return None;
        }
        Some(DataReport::UncleanBoot { boot_id: self.unclean_boot_id.clone()? })
    }

    /// Fails while the data of a group on `me` must not leave it. `uptime` is that of the daemon.
    ///
    /// A cluster below the feature level has no clones. The standby is then held as one without room
    /// for a clone is.
    pub fn check(
        &self,
        (state, me): (&State, &NodeId),
        key: &GroupKey,
        now: WallMs,
        uptime: Millis,
    ) -> Result<(), Fault> {
        if !self.is_unreported(state, me) {
            return Ok(());
        }
        if state.feature_level() >= level::UNCLEAN_BOOTS {
            return Err(held(key, "the cluster has recorded that"));
        }
        let limit = UncleanBoot::STANDBY_HELD_FOR;
        let ready_since = state.group(key).and_then(|group| state.group_ready_since(&group));
        // Right after a boot, the state still shows the processes that have ended.
        if uptime >= limit && ready_since.is_some_and(|since| since.after(limit) <= now) {
            return Ok(());
        }
        Err(held(key, &format!("its services have been ready for {limit}")))
    }

    /// Returns the record without an unclean boot that cannot be reported, once it holds no standby.
    pub fn after_holds(
        &self,
        (state, me): (&State, &NodeId),
        now: WallMs,
        uptime: Millis,
    ) -> Option<BootRecord> {
        let mut fed = state.placed_standbys().filter(|(_, place)| place.source == *me);
        let has_ended = self.is_unreported(state, me)
            && uptime >= UncleanBoot::STANDBY_HELD_FOR
            && fed.all(|(standby, _)| self.check((state, me), &standby.group, now, uptime).is_ok());
        has_ended.then(|| BootRecord { unclean_boot_id: None, ..self.clone() })
    }
}

/// Returns true if `me` has the primary of a standby, and so needs a [`BootRecord`].
pub fn is_source(state: &State, me: &NodeId) -> bool {
    state.placed_standbys().any(|(_, place)| place.source == *me)
}

fn held(key: &GroupKey, end: &str) -> Fault {
    let message = format!(
        "the host of {key} was not shut down cleanly, so the standby stays as it is until {end}"
    );
    let hint = "if the files are damaged, `jaco volume ls` shows the number of the standby's copy, \
                and `jaco promote` with `--copy` goes on from that";
    Fault::new(ErrorCode::VolumeWaiting, message).with("hint", hint)
}
