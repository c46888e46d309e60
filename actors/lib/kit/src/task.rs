//! The forms in which the daemon starts tasks and threads. Each states the consequence of a panic.
//!
//! | form | lifetime | consequence of a panic |
//! |---|---|---|
//! | [`essential`], [`thread`], [`event_loop`] | long | the daemon exits |
//! | [`restarting`], [`fallible`] | long | the task starts again, with back-off |
//! | [`operation`] | short | the daemon exits |
//! | [`awaited`] | short | the task that waits for it gets an error |
//! | [`isolated`] | short | only the task ends |
//!
//! Work on outside input must not end the daemon, because the next leader would get the same input.
//! Within any form, [`attempt`] turns its panic into an error.
//!
//! The long-lived ones are named children of [`Supervisor::current`]. One that returns or is
//! aborted has finished its work and leaves the tree. Without a supervisor, as in the tests of a
//! driver, a panic ends only the task. `cargo xtask tidy` rejects a spawn without one of these.

use crate::Supervisor;
use crate::child::{Branch, Child};
use crate::supervisor::EXIT_PANIC;
use pin_project_lite::pin_project;
use std::any::Any;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::thread::JoinHandle;
use tokio::task::{AbortHandle, LocalSet};

/// Starts a task, in one of the forms, on this thread. The task is boxed, because the runtime's
/// code for a task is compiled again for each type of future.
///
/// # Panics
/// Panics outside an actix system or an [`event_loop`].
pub fn spawn_local(task: impl Future<Output = ()> + 'static) -> tokio::task::JoinHandle<()> {
    spawn_boxed(Box::pin(task))
}

fn spawn_boxed(task: Pin<Box<dyn Future<Output = ()>>>) -> tokio::task::JoinHandle<()> {
    tokio::task::spawn_local(task)
}

/// Wraps a long-lived task that the daemon cannot do without.
pub fn essential(
    branch: Branch,
    name: &'static str,
    task: impl Future<Output = ()>,
) -> impl Future<Output = ()> {
    let supervisor = Supervisor::current();
    let task = catch_async(task);
    async move {
        let child = supervisor.map(|supervisor| Child::new(&supervisor, branch, name, None));
        if let (Err(message), Some(child)) = (task.await, &child) {
            child.escalate(message, EXIT_PANIC);
        }
    }
}

/// Wraps a long-lived task that can begin again.
pub fn restarting<F: Future<Output = ()>>(
    branch: Branch,
    name: &'static str,
    mut start: impl FnMut() -> F,
) -> impl Future<Output = ()> {
    fallible(branch, name, move || {
        let task = start();
        async {
            task.await;
            Ok(())
        }
    })
}

/// Like [`restarting`], for a task that also begins again after it has returned an error.
pub fn fallible<F: Future<Output = Result<(), String>>>(
    branch: Branch,
    name: &'static str,
    mut start: impl FnMut() -> F,
) -> impl Future<Output = ()> {
    let supervisor = Supervisor::current();
    async move {
        let child = supervisor.map(|supervisor| Child::new(&supervisor, branch, name, None));
        loop {
            let outcome = catch_async(async { start().await }).await.flatten();
            let (Err(message), Some(child)) = (outcome, &child) else { return };
            child.await_restart(message).await;
        }
    }
}

/// Starts a thread that the daemon cannot do without.
///
/// # Errors
/// Fails if the thread cannot be created.
pub fn thread(
    branch: Branch,
    name: &'static str,
    run: impl FnOnce() + Send + 'static,
) -> io::Result<JoinHandle<()>> {
    let supervisor = Supervisor::current();
    std::thread::Builder::new().name(name.to_owned()).spawn(move || {
        let child =
            supervisor.as_ref().map(|supervisor| Child::new(supervisor, branch, name, None));
        Supervisor::set_current(supervisor);
        if let (Err(message), Some(child)) = (catch(run), &child) {
            child.escalate(message, EXIT_PANIC);
        }
    })
}

/// Starts a [`thread`] that runs one future and the local tasks that it spawns.
///
/// # Errors
/// Fails if the thread or its runtime cannot be created.
pub fn event_loop<F: Future<Output = ()>>(
    branch: Branch,
    name: &'static str,
    start: impl FnOnce() -> F + Send + 'static,
) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let task = move || essential(branch, name, async { start().await });
    thread(branch, name, move || LocalSet::new().block_on(&runtime, task())).map(drop)
}

/// Wraps a short task whose result a core waits for. Without the result, the core would wait
/// forever.
pub fn operation(task: impl Future<Output = ()>) -> impl Future<Output = ()> {
    let supervisor = Supervisor::current();
    let task = catch_async(task);
    async move {
        if let (Err(message), Some(supervisor)) = (task.await, &supervisor) {
            Child::new(supervisor, Branch::Root, "operation", None).escalate(message, EXIT_PANIC);
        }
    }
}

/// Wraps a short task whose result another task takes from its `JoinHandle`. A panic is logged
/// under `name`, and the handle returns an error with the text of [`Panicked`].
pub fn awaited<F: Future>(name: &'static str, task: F) -> impl Future<Output = F::Output> {
    let on_panic = move |message: String| -> F::Output {
        log_panic(name, &message);
        resume_unwind(Box::new(Panicked.to_string()))
    };
    Guarded { task, on_panic }
}

/// Wraps a short task that the daemon can do without, such as that of one connection. A panic is
/// logged under `name` and drops what the task owns, so whatever must follow its end belongs in a
/// `Drop`.
pub fn isolated(name: &'static str, task: impl Future<Output = ()>) -> impl Future<Output = ()> {
    Guarded { task, on_panic: move |message: String| log_panic(name, &message) }
}

fn log_panic(name: &'static str, message: &str) {
    tracing::error!(task = name, error = message, "a task panicked");
}

/// The error of an [`attempt`]. It lacks the message of the panic, which may quote a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the attempt has hit a bug; see the daemon's log")]
pub struct Panicked;

/// Runs work that may fail and be repeated, such as a request to another system.
///
/// # Errors
/// Fails if the work panics. It must leave no shared value half changed.
pub fn attempt<T>(work: impl Future<Output = T>) -> impl Future<Output = Result<T, Panicked>> {
    let work = catch_async(work);
    async move { work.await.map_err(|_| Panicked) }
}

/// Aborts a task when dropped.
#[derive(Debug)]
pub struct AbortOnDrop(AbortHandle);

impl AbortOnDrop {
    pub fn of<T>(task: &tokio::task::JoinHandle<T>) -> AbortOnDrop {
        AbortOnDrop(task.abort_handle())
    }
}

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Runs blocking work on another thread. A panic in it becomes a panic of the calling task.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let task = spawn_boxed_work(Box::new(move || -> AnyValue { Box::new(work()) }));
    match task.await.map_err(|error| error.try_into_panic()) {
        Ok(value) => *value.downcast::<T>().expect("the work returns this type"),
        Err(Ok(panic)) => resume_unwind(panic),
        // The runtime is shutting down, and is about to drop the caller.
        Err(Err(_)) => std::future::pending().await,
    }
}

type AnyValue = Box<dyn Any + Send>;

/// Gives all blocking work one type, for the same reason as [`spawn_local`].
fn spawn_boxed_work(
    work: Box<dyn FnOnce() -> AnyValue + Send>,
) -> tokio::task::JoinHandle<AnyValue> {
    tokio::task::spawn_blocking(work)
}

/// Runs `work` and catches its panic. The caller must discard whatever `work` has changed.
///
/// # Errors
/// Returns the message of the panic.
pub fn catch<T>(work: impl FnOnce() -> T) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(work)).map_err(message_of)
}

fn message_of(panic: AnyValue) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or(panic.downcast_ref::<&str>().copied()).unwrap_or("a panic").to_owned()
}

fn catch_async<T>(task: impl Future<Output = T>) -> impl Future<Output = Result<T, String>> {
    // Without the box, each wrapper would double the size of the future.
    let mut task = Box::pin(task);
    std::future::poll_fn(move |context| match catch(|| task.as_mut().poll(context)) {
        Ok(poll) => poll.map(Ok),
        Err(message) => Poll::Ready(Err(message)),
    })
}

pin_project! {
    /// A task that ends with the result of `on_panic` if it panics. It allocates nothing, because
    /// the proxy starts one for each HTTP/2 request.
    struct Guarded<F, P> {
        #[pin]
        task: F,
        on_panic: P,
    }
}

impl<F: Future, P: Fn(String) -> F::Output> Future for Guarded<F, P> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let guarded = self.project();
        match catch(|| guarded.task.poll(context)) {
            Ok(poll) => poll,
            Err(message) => Poll::Ready((guarded.on_panic)(message)),
        }
    }
}
