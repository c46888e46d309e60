//! Holds the calls of a test daemon, so that a test can act while a request is in progress.

use crate::server::backend::BoxFuture;
use tokio::sync::{Notify, watch};

/// Open by default.
#[derive(Default)]
pub(crate) struct Gate {
    /// Each call that waits has a receiver.
    is_closed: watch::Sender<bool>,
    arrivals: Notify,
}

impl Gate {
    pub(crate) fn close(&self) {
        self.is_closed.send_replace(true);
    }

    pub(crate) fn open(&self) {
        self.is_closed.send_replace(false);
    }

    /// Completes when a call has met the closed gate.
    pub(crate) async fn reached(&self) {
        self.arrivals.notified().await;
    }

    /// Completes when no call waits.
    pub(crate) async fn left(&self) {
        self.is_closed.closed().await;
    }

    pub(super) fn pass<T: Send + 'static>(
        &self,
        call: impl FnOnce() -> T + Send + 'static,
    ) -> BoxFuture<T> {
        let mut is_closed = self.is_closed.subscribe();
        if *is_closed.borrow() {
            self.arrivals.notify_one();
        }
        Box::pin(async move {
            is_closed.wait_for(|is_closed| !is_closed).await.unwrap();
            call()
        })
    }
}
