//! The hub as the handle through which the membership handlers reach the member.

use super::Hub;
use jaco_membership::{Cluster, Driver};
use jaco_membership_core::View;
use jaco_model::Fault;
use jaco_model::command::{Envelope, Reply};
use tokio::sync::oneshot;

impl Cluster for Hub {
    fn view(&self) -> View {
        self.inner.borrow().member.view()
    }

    fn driver(&self) -> Driver {
        self.inner.borrow().membership.clone()
    }

    async fn propose(&self, envelope: &Envelope) -> Result<Reply, Fault> {
        let (reply_tx, outcome) = oneshot::channel();
        self.submit(envelope, reply_tx);
        outcome.await.map_err(|_| crate::main_requests::stopping())?.1
    }

    async fn read_as_leader(&self) -> Result<u64, Fault> {
        self.handle_read_index().await
    }
}
