//! [`HubHandle`], through which other threads run work on the hub.

use super::Hub;
use crate::api_backend::send_request;
use jaco_api::BoxFuture;
use jaco_kit::task;
use jaco_model::Fault;
use tokio::sync::mpsc;

/// Capacity of the main thread's queue of work from peers.
const TASKS_MAX: usize = 1_024;

/// Work that the main loop starts if the node is a member.
pub(crate) type HubTask = Box<dyn FnOnce(&Hub) + Send>;

/// The sending end of the queue.
#[derive(Clone)]
pub(crate) struct HubHandle(mpsc::Sender<HubTask>);

impl HubHandle {
    pub(crate) fn new() -> (HubHandle, mpsc::Receiver<HubTask>) {
        let (sender, tasks) = mpsc::channel(TASKS_MAX);
        (HubHandle(sender), tasks)
    }

    /// Queues `work` and returns its result. Fails at once if the queue is full.
    pub(crate) fn run<T: Send + 'static, F: Future<Output = Result<T, Fault>> + 'static>(
        &self,
        work: impl FnOnce(Hub) -> F + Send + 'static,
    ) -> BoxFuture<Result<T, Fault>> {
        send_request(&self.0, |reply_tx| -> HubTask {
            Box::new(move |hub| {
                let result = work(hub.clone());
                // The caller may have disconnected.
                let reply = async move { drop(reply_tx.send(result.await)) };
                actix::spawn(task::isolated("hub-request", reply));
            })
        })
    }
}
