//! Connects the driver of the follow core to the hub and to the peers.

use jaco_follow::Driver;
use jaco_follow_core::{Effect, Input};
use jaco_kit::Mailbox;
use jaco_peers::rpc::{Call, DecodeError, Method, Payload};
use jaco_views::{FollowPolls, LastPolls};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The place of the driver, which is built from the API's handle before any member starts.
#[derive(Clone, Default)]
pub(crate) struct FollowDriver(Arc<Mutex<Option<Driver>>>);

impl FollowDriver {
    pub(crate) fn set(&self, driver: Driver) {
        *self.lock() = Some(driver);
    }

    pub(super) fn run(&self, effect: Effect, core: &Mailbox<Input>) {
        if let Some(driver) = &mut *self.lock() {
            driver.run(effect, core.clone());
        }
    }

    pub(crate) fn polls(&self) -> FollowPolls {
        self.lock().as_ref().map(Driver::polls).unwrap_or_default()
    }

    fn lock(&self) -> MutexGuard<'_, Option<Driver>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Asks the leader for its last polls.
pub(crate) struct ReadFollowPolls;

impl Call for ReadFollowPolls {
    const METHOD: Method = Method::FollowPolls;
    const TIMEOUT: Duration = Duration::from_secs(2);
    type Reply = LastPolls;
}

impl Payload for ReadFollowPolls {
    fn encode(self) -> Vec<u8> {
        Vec::new()
    }

    fn decode(_: Vec<u8>) -> Result<ReadFollowPolls, DecodeError> {
        Ok(ReadFollowPolls)
    }
}
