//! [`FirstListing`]: the containers as a daemon has found them, before it has started any.
//!
//! A later listing would not show how they had ended, because each start clears the exit code.

use jaco_runtime_core::ContainerFacts;
use tokio::sync::watch;

/// The first listing that the engine has answered.
#[derive(Debug, Default)]
pub struct FirstListing(watch::Sender<Option<Vec<ContainerFacts>>>);

impl FirstListing {
    /// Keeps a listing, unless there was an earlier one.
    pub(crate) fn offer(&self, containers: &[ContainerFacts]) {
        if self.0.borrow().is_none() {
            self.0.send_replace(Some(containers.to_vec()));
        }
    }

    /// Waits for the listing.
    pub async fn containers(&self) -> Vec<ContainerFacts> {
        // `self` keeps the channel open.
        drop(self.0.subscribe().wait_for(Option::is_some).await);
        self.0.borrow().clone().unwrap_or_default()
    }
}
