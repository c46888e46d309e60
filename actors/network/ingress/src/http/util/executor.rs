//! The executor of hyper's HTTP/2 connections.

use jaco_kit::task;

/// Spawns hyper's futures on the current worker thread, so they need not be `Send`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LocalExecutor;

impl<F: Future<Output = ()> + 'static> hyper::rt::Executor<F> for LocalExecutor {
    fn execute(&self, future: F) {
        tokio::task::spawn_local(task::isolated("http2-stream", future));
    }
}
