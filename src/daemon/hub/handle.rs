//! [`HubHandle`], through which other threads run work on the hub.

use super::Hub;
use crate::main_requests::send_request;
use jaco_api::BoxFuture;
use jaco_kit::task;
use jaco_model::Fault;
use tokio::sync::{mpsc, oneshot};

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
                task::spawn_local(task::isolated("hub-request", reply));
            })
        })
    }

    /// Queues work that is repeated anyway, and drops it if the queue is full.
    pub(crate) fn offer(&self, work: impl FnOnce(&Hub) + Send + 'static) {
        let _ = self.0.try_send(Box::new(work));
    }

    /// Calls `work` once the queue has room. Returns `None` if the node is no member.
    pub(crate) async fn call_when_free<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Hub) -> T + Send + 'static,
    ) -> Option<T> {
        let (reply_tx, reply) = oneshot::channel();
        let task: HubTask = Box::new(move |hub| drop(reply_tx.send(work(hub))));
        self.0.send(task).await.ok()?;
        reply.await.ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[test]
    fn a_call_waits_for_room_in_a_full_queue() {
        let (sender, mut tasks) = mpsc::channel::<HubTask>(1);
        let handle = HubHandle(sender);
        assert_eq!(handle.call_when_free(|_| 1).now_or_never(), None);
        let mut second = Box::pin(handle.call_when_free(|_| 2));
        assert_eq!(second.as_mut().now_or_never(), None);

        drop(tasks.try_recv().unwrap());
        assert_eq!(second.as_mut().now_or_never(), None);
        // A node that is no member drops the work.
        drop(tasks.try_recv().unwrap());
        assert_eq!(second.now_or_never(), Some(None));
    }
}
