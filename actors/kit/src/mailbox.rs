//! The bounded queue in front of a shell.
//!
//! The bound is counted here. actix applies its own to each sender separately, so a fresh clone of
//! an address is never full.

use actix::{Message, Recipient};
use std::fmt;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, ThreadId};

/// Queued inputs from which [`Mailbox::try_send`] drops.
pub const MAILBOX_CAPACITY: usize = 4_096;

/// Queued inputs from which [`Mailbox::send`] waits. It exceeds the capacity, so that inputs that
/// may be dropped never hold up the others.
const WAIT_FROM: usize = 2 * MAILBOX_CAPACITY;

/// The address of a shell, for any thread. It can exist before the shell, and outlives a rebuild.
/// Inputs are dropped while no shell runs, because a new core starts from the current state.
pub struct Mailbox<I: Send>(Arc<Mutex<Option<Link<I>>>>);

/// The connection to one running shell.
struct Link<I: Send> {
    shell: Recipient<Deliver<I>>,
    thread: ThreadId,
    queue: Arc<QueueLength>,
}

#[derive(Debug, Default)]
struct QueueLength {
    length: Mutex<usize>,
    has_room: Condvar,
}

/// Counts one input as queued until dropped.
#[derive(Debug)]
pub(crate) struct QueuePermit(Arc<QueueLength>);

/// Actor message that carries an input to a core.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct Deliver<I>(pub(crate) I, pub(crate) QueuePermit);

impl<I: Send + 'static> Mailbox<I> {
    /// Points the mailbox at a shell that runs on the calling thread.
    pub(crate) fn connect(&self, shell: Recipient<Deliver<I>>) {
        let thread = thread::current().id();
        *lock(&self.0) = Some(Link { shell, thread, queue: Arc::default() });
    }

    /// Queues an input that must arrive, such as the result of an operation. Blocks while the
    /// mailbox is full, except on the shell's own thread, which alone can empty it.
    pub fn send(&self, input: I) {
        let Some(Link { shell, thread, queue }) = self.link() else { return };
        let mut length = lock(&queue.length);
        while *length >= WAIT_FROM && thread != thread::current().id() {
            length = queue.has_room.wait(length).unwrap_or_else(PoisonError::into_inner);
        }
        shell.do_send(Deliver(input, queue.acquire(length)));
    }

    /// Queues an input that its sender repeats. Drops it and returns false if the mailbox is full.
    pub fn try_send(&self, input: I) -> bool {
        let Some(Link { shell, queue, .. }) = self.link() else { return false };
        let length = lock(&queue.length);
        let has_room = *length < MAILBOX_CAPACITY;
        if has_room {
            shell.do_send(Deliver(input, queue.acquire(length)));
        }
        has_room
    }

    fn link(&self) -> Option<Link<I>> {
        let link = lock(&self.0);
        let Link { shell, thread, queue } = link.as_ref()?;
        Some(Link { shell: shell.clone(), thread: *thread, queue: queue.clone() })
    }
}

impl<I: Send> Clone for Mailbox<I> {
    fn clone(&self) -> Self {
        Mailbox(self.0.clone())
    }
}

impl<I: Send> Default for Mailbox<I> {
    fn default() -> Self {
        Mailbox(Arc::default())
    }
}

impl<I: Send> fmt::Debug for Mailbox<I> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Mailbox").finish_non_exhaustive()
    }
}

impl QueueLength {
    /// Counts an input and releases the lock.
    fn acquire(self: &Arc<Self>, mut length: MutexGuard<'_, usize>) -> QueuePermit {
        *length += 1;
        QueuePermit(self.clone())
    }
}

impl Drop for QueuePermit {
    fn drop(&mut self) {
        let mut length = lock(&self.0.length);
        if *length == WAIT_FROM {
            self.0.has_room.notify_all();
        }
        *length -= 1;
    }
}

/// Ignores poisoning, because a panic ends the process anyway.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
