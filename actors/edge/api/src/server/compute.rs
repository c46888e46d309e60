//! Runs long computations on threads of their own, because one thread serves all requests.

use jaco_api_core::Cancellation;
use jaco_model::{ErrorCode, Fault};
use tokio::sync::Semaphore;

/// Limits the computations that run at once. Each may have a copy of the state, or large documents.
static COMPUTATIONS: Semaphore = Semaphore::const_new(4);
/// The same for the dry runs of previews. They take longest, and no change may wait for them.
static DRY_RUNS: Semaphore = Semaphore::const_new(4);

/// Returns the result of `work`. A panic in it fails only the caller.
pub(crate) async fn compute<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Fault> {
    compute_cancellable(|_| work()).await
}

/// Like [`compute`], but tells `work` when this future is dropped.
pub(crate) async fn compute_cancellable<T: Send + 'static>(
    work: impl FnOnce(Cancellation) -> T + Send + 'static,
) -> Result<T, Fault> {
    run(&COMPUTATIONS, work).await
}

/// Like [`compute_cancellable`], for the dry run of a preview.
pub(crate) async fn dry_run<T: Send + 'static>(
    work: impl FnOnce(Cancellation) -> T + Send + 'static,
) -> Result<T, Fault> {
    run(&DRY_RUNS, work).await
}

async fn run<T: Send + 'static>(
    limit: &'static Semaphore,
    work: impl FnOnce(Cancellation) -> T + Send + 'static,
) -> Result<T, Fault> {
    let permit = limit.acquire().await;
    let cancellation = Cancellation::default();
    let mut guard = CancelOnDrop(Some(cancellation.clone()));
    let computed = tokio::task::spawn_blocking(move || (work(cancellation), permit)).await;
    // The result may hold the flag, and be the input of another computation.
    guard.0.take();
    computed.map(|(value, _)| value).map_err(|_| {
        Fault::new(ErrorCode::Internal, "the request has hit a bug; see the daemon's log")
    })
}

struct CancelOnDrop(Option<Cancellation>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        if let Some(cancellation) = &self.0 {
            cancellation.cancel();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::future::join_all;
    use std::sync::mpsc;
    use tokio::sync::oneshot;

    #[tokio::test]
    async fn a_computation_runs_on_another_thread_and_its_panic_fails_only_its_caller() {
        // More panics than there are permits.
        for _ in 0..8 {
            let fault = compute(|| -> u8 { panic!("a bug") }).await.unwrap_err();
            assert_eq!(fault.code, ErrorCode::Internal);
        }
        assert_ne!(compute(|| std::thread::current().id()).await, Ok(std::thread::current().id()));
    }

    #[tokio::test]
    async fn only_a_computation_that_is_dropped_is_cancelled() {
        let finished = compute_cancellable(|cancellation| cancellation).await.unwrap();
        assert_eq!(finished.check(), Ok(()));

        let (started, has_started) = oneshot::channel();
        let (_release, released) = mpsc::channel::<()>();
        let work = dry_run(move |cancellation| (started.send(cancellation), released.recv()));
        let dropped = tokio::select! {
            _ = work => unreachable!("it is not released"),
            cancellation = has_started => cancellation.unwrap(),
        };
        assert_eq!(dropped.check(), Err(Cancellation::fault()));
    }

    #[tokio::test]
    async fn dry_runs_delay_no_other_computation() {
        let (releases, waits): (Vec<_>, Vec<_>) = (0..8).map(|_| mpsc::channel::<()>()).unzip();
        let dry_runs = join_all(waits.into_iter().map(|wait| dry_run(move |_| wait.recv())));
        tokio::select! {
            biased;
            _ = dry_runs => unreachable!("they are not released"),
            computed = compute(|| 7) => assert_eq!(computed, Ok(7)),
        }
        drop(releases);
    }
}
