//! The thread on which the data of backups and moves flows, so that it never delays raft or the probes.

use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use jaco_kit::{Branch, task};
use jaco_model::{ErrorCode, Fault};
use std::fmt::Display;
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::sync::{OnceCell, mpsc, oneshot};

/// Items of a stream that wait for its reader.
const QUEUED_ITEMS: usize = 4;

/// An event loop that starts at its first use. A node without such work never has it.
#[derive(Clone, Debug, Default)]
pub struct Worker(Arc<OnceCell<Handle>>);

impl Worker {
    /// Runs `work` until it ends or the returned future is dropped. A panic becomes an error.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, Fault>> + Send + 'static,
    ) -> Result<T, Fault> {
        self.start_task(work).await?.await
    }

    /// Returns the items that `produce` sends, and then its error. It starts at the first read.
    pub fn stream<T, F>(
        &self,
        produce: impl FnOnce(mpsc::Sender<T>) -> F,
    ) -> BoxStream<'static, Result<T, Fault>>
    where
        T: Send + 'static,
        F: Future<Output = Result<(), Fault>> + Send + 'static,
    {
        let (sender, items) = mpsc::channel(QUEUED_ITEMS);
        let worker = self.clone();
        let work = produce(sender);
        let started = async move {
            let ended = worker.start_task(work).await?;
            Ok::<_, Fault>(stream::try_unfold((items, ended), |(mut items, ended)| async move {
                match items.recv().await {
                    Some(item) => Ok(Some((item, (items, ended)))),
                    None => ended.await.map(|()| None),
                }
            }))
        };
        stream::once(started).try_flatten().boxed()
    }

    /// Returns `None` before the first use.
    pub fn runtime(&self) -> Option<Handle> {
        self.0.get().cloned()
    }

    async fn start_task<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, Fault>> + Send + 'static,
    ) -> Result<BoxFuture<'static, Result<T, Fault>>, Fault> {
        let task = self.0.get_or_try_init(start).await?.spawn(task::awaited("volume-work", work));
        let abort = task::AbortOnDrop::of(&task);
        let ended = async move {
            let _abort = abort;
            task.await.map_err(defect)?
        };
        Ok(ended.boxed())
    }
}

async fn start() -> Result<Handle, Fault> {
    let (sender, handle) = oneshot::channel();
    let run = || async {
        // The first user may have left.
        if sender.send(Handle::current()).is_ok() {
            std::future::pending().await
        }
    };
    task::event_loop(Branch::Node, "volume-data", run).map_err(defect)?;
    handle.await.map_err(defect)
}

fn defect(error: impl Display) -> Fault {
    Fault::new(ErrorCode::Internal, format!("the work on volumes has failed: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_stream_whose_producer_panics_ends_with_an_error() {
        let items = Worker::default().stream(|items| async move {
            items.send(1).await.unwrap();
            panic!("half way")
        });
        let codes: Vec<_> = items.map_err(|fault| fault.code).collect().await;
        assert_eq!(codes, [Ok(1), Err(ErrorCode::Internal)]);
    }
}
