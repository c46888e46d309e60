//! [`Server`]: a group's PostgreSQL, its WAL receiver, and the setting that makes its commits wait.

use super::SyncEffect;
use super::reports::unfit;
use jaco_model::InstanceId;
use jaco_model::entity::OutOfSync;
use jaco_wire::agent::{ServerCheck, WalReceiverObstacle};
use std::time::Duration;

/// The time for which commits wait for a new WAL receiver.
const WAL_RECEIVER_WITHIN: Duration = Duration::from_secs(5);
/// The WAL receiver gives up sooner, and with a better reason.
const PROOF_WITHIN: Duration = Duration::from_secs(40);
/// Taking up a lease needs three entries of the Raft log.
const LEASE_WITHIN: Duration = Duration::from_secs(10);
const RELEASE_RETRY: Duration = Duration::from_secs(1);
/// The releases that fail without a WAL receiver before the server is ended.
const EXEC_FAILURES_MAX: u32 = 3;

#[derive(Debug, Default)]
pub(super) struct Server {
    presence: Presence,
    /// The last check of the present WAL receiver, or the reason why there is none.
    check: Option<Result<ServerCheck, WalReceiverObstacle>>,
    /// The reason why the server has refused the last stream.
    refusal: Option<WalReceiverObstacle>,
    setting: Setting,
    /// The time since the start of the last proof.
    proof_age: Duration,
    /// From the start of a proof until a release or the end of the server.
    may_commits_wait: bool,
    /// The time without a WAL receiver since one last worked. A mere start does not reset it.
    detached_for: Duration,
    exec: Exec,
    n_exec_failures: u32,
    release_delay: Duration,
}

#[derive(Debug, Default)]
enum Presence {
    #[default]
    Unknown,
    Gone,
    Detached(InstanceId),
    Attached(InstanceId),
}

/// The setting that makes commits wait.
///
/// | setting | transitions |
/// |---|---|
/// | `Unknown` | no record → `Releasing` |
/// | `Releasing` | done → `Off`; failed → `Unknown` |
/// | `Off` | a record → `Proving` |
/// | `Proving` | no record → `Releasing` |
///
/// The start and the end of a WAL receiver lead from each to `Unknown`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Setting {
    #[default]
    Unknown,
    Releasing,
    Off,
    /// `proof` is the LSN from which on commits wait.
    Proving {
        record: u64,
        proof: Option<u64>,
    },
}

/// Tells whether `exec` works in the server's container, to release commits without a WAL receiver.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Exec {
    #[default]
    Untried,
    Trying,
    Works,
    Fails,
}

impl Server {
    pub(super) fn new(may_commits_wait: bool) -> Server {
        Server { may_commits_wait, ..Server::default() }
    }

    pub(super) fn pass(&mut self, passed: Duration) {
        self.proof_age += passed;
        self.release_delay = self.release_delay.saturating_sub(passed);
        if matches!(self.presence, Presence::Detached(_)) {
            self.detached_for += passed;
        }
    }

    /// A server that the sync record names may only have seemed gone, and still have the setting.
    pub(super) fn found(&mut self, instance: InstanceId, is_recorded: bool) {
        if self.instance() != Some(&instance) {
            *self = Server::new(self.may_commits_wait || is_recorded);
            self.presence = Presence::Detached(instance);
        }
    }

    pub(super) fn gone(&mut self, obstacle: WalReceiverObstacle) {
        *self =
            Server { presence: Presence::Gone, check: Some(Err(obstacle)), ..Server::default() };
    }

    pub(super) fn wal_receiver_started(&mut self) {
        let Some(instance) = self.instance().cloned() else { return };
        let detached_for = self.detached_for;
        *self = Server {
            presence: Presence::Attached(instance),
            detached_for,
            ..Server::new(self.may_commits_wait)
        };
    }

    pub(super) fn wal_receiver_ended(&mut self, obstacle: WalReceiverObstacle) {
        self.check = Some(Err(obstacle));
        if let Presence::Attached(instance) = &self.presence {
            self.presence = Presence::Detached(instance.clone());
            self.setting = Setting::Unknown;
        }
    }

    pub(super) fn checked(&mut self, result: Result<ServerCheck, WalReceiverObstacle>) {
        self.may_commits_wait |= self.setting == Setting::Unknown
            && result.as_ref().is_ok_and(|check| check.has_setting);
        self.check = Some(result);
    }

    pub(super) fn stream_failed(&mut self, obstacle: WalReceiverObstacle) {
        if matches!(obstacle, WalReceiverObstacle::Refused { .. }) {
            self.refusal = Some(obstacle);
        }
    }

    pub(super) fn stream_works(&mut self) {
        if self.has_wal_receiver() {
            self.refusal = None;
            self.detached_for = Duration::ZERO;
        }
    }

    pub(super) fn prove(&mut self, record: u64) -> Option<SyncEffect> {
        let run = self.sound_check()?.run;
        if self.setting != Setting::Off {
            return None;
        }
        self.setting = Setting::Proving { record, proof: None };
        self.proof_age = Duration::ZERO;
        self.may_commits_wait = true;
        Some(SyncEffect::Prove(run))
    }

    pub(super) fn proved(&mut self, position: u64) {
        if let Setting::Proving { proof, .. } = &mut self.setting {
            *proof = Some(position);
        }
    }

    /// Returns the proof for a sync record once a check shows the setting too. An older check would
    /// otherwise end the record that has just been held.
    pub(super) fn proof(&self, number: u64) -> Option<u64> {
        let has_setting = self.sound_check()?.has_setting;
        match self.setting {
            Setting::Proving { record, proof } if record == number && has_setting => proof,
            _ => None,
        }
    }

    pub(super) fn is_proof_late(&self, number: u64) -> bool {
        matches!(self.setting, Setting::Proving { .. })
            && self.proof_age >= PROOF_WITHIN
            && self.proof(number).is_none()
    }

    /// Returns true once the lease that the sync record has asked for should have been taken up.
    pub(super) fn is_lease_late(&self) -> bool {
        self.proof_age >= LEASE_WITHIN
    }

    /// Returns the next attempt to let commits go on, if one is due.
    pub(super) fn release(&mut self) -> Option<SyncEffect> {
        if matches!(self.setting, Setting::Off | Setting::Releasing)
            || !self.release_delay.is_zero()
        {
            return None;
        }
        if self.has_wal_receiver() {
            self.setting = Setting::Releasing;
            return Some(SyncEffect::Release);
        }
        if !self.may_commits_wait {
            return None;
        }
        if self.n_exec_failures >= EXEC_FAILURES_MAX && self.detached_for >= WAL_RECEIVER_WITHIN {
            self.release_delay = RELEASE_RETRY;
            return self.instance().cloned().map(SyncEffect::EndServer);
        }
        self.setting = Setting::Releasing;
        Some(SyncEffect::ReleaseByExec)
    }

    pub(super) fn released(&mut self, is_done: bool) {
        if self.setting != Setting::Releasing {
            return;
        }
        if is_done {
            self.setting = Setting::Off;
            self.may_commits_wait = false;
            return;
        }
        self.setting = Setting::Unknown;
        self.release_delay = RELEASE_RETRY;
        self.n_exec_failures += u32::from(!self.has_wal_receiver());
    }

    pub(super) fn try_exec(&mut self) -> Option<SyncEffect> {
        if self.has_wal_receiver()
            || self.detached_for < WAL_RECEIVER_WITHIN
            || self.exec != Exec::Untried
        {
            return None;
        }
        self.exec = Exec::Trying;
        Some(SyncEffect::TryExec)
    }

    pub(super) fn exec_tried(&mut self, works: bool) {
        if self.exec == Exec::Trying {
            self.exec = if works { Exec::Works } else { Exec::Fails };
        }
    }

    pub(super) fn lack_of_wal_receiver(&self) -> OutOfSync {
        let late =
            WalReceiverObstacle::NoWalReceiver("the WAL receiver did not start in time".into());
        unfit(self.obstacle().unwrap_or(&late))
    }

    /// Returns the last check, if nothing about the server rules sync out.
    pub(super) fn sound_check(&self) -> Option<&ServerCheck> {
        if self.obstacle().is_some() {
            return None;
        }
        self.check.as_ref()?.as_ref().ok()
    }

    /// Returns the reason why the server cannot have sync. Its start or its end is none.
    pub(super) fn obstacle(&self) -> Option<&WalReceiverObstacle> {
        match self.check.as_ref()? {
            Ok(check) => check.conflict.as_ref().or(self.refusal.as_ref()),
            Err(WalReceiverObstacle::NotReady | WalReceiverObstacle::NewRun) => None,
            Err(obstacle) => Some(obstacle),
        }
    }

    pub(super) fn instance(&self) -> Option<&InstanceId> {
        match &self.presence {
            Presence::Detached(instance) | Presence::Attached(instance) => Some(instance),
            Presence::Unknown | Presence::Gone => None,
        }
    }

    /// Returns true if the server has ended, and the engine has said so. An engine that has ended
    /// with it starts no other, so the sync record must stay for the standby to take over.
    pub(super) fn could_start(&self) -> bool {
        matches!(self.presence, Presence::Gone)
            && matches!(
                self.obstacle(),
                Some(WalReceiverObstacle::NoServer | WalReceiverObstacle::SeveralServers)
            )
    }

    pub(super) fn has_wal_receiver(&self) -> bool {
        matches!(self.presence, Presence::Attached(_))
    }

    pub(super) fn setting(&self) -> Setting {
        self.setting
    }

    pub(super) fn exec(&self) -> Exec {
        self.exec
    }

    pub(super) fn may_commits_wait(&self) -> bool {
        self.may_commits_wait
    }
}
