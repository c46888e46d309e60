//! The address of a shell: an [`Inbox`] that all threads share.
//!
//! Inputs do not travel as actix messages, because actix applies its bound to each sender
//! separately and cannot replace a queued message.

use actix::{Message, Recipient};
use jaco_kit_core::{Inbox, InboxCounts, Queued};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The address of a shell, for any thread. It can exist before the shell, and outlives each core.
/// Sending never blocks: the input's [`jaco_kit_core::Policy`] decides what a full mailbox does.
#[derive(Clone)]
pub struct Mailbox<I>(Arc<Mutex<Shared<I>>>);

struct Shared<I> {
    inbox: Inbox<I>,
    shell: Option<Recipient<Drain>>,
}

/// Message to a shell: its mailbox is no longer empty.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub(crate) struct Drain;

impl<I: Queued> Mailbox<I> {
    pub fn send(&self, input: I) {
        self.try_send(input);
    }

    /// Returns false if the input was not queued, because the mailbox is full or has no core.
    pub fn try_send(&self, input: I) -> bool {
        let mut shared = self.lock();
        let was_empty = shared.inbox.is_empty();
        let is_queued = shared.inbox.push(input);
        if is_queued
            && was_empty
            && let Some(shell) = &shared.shell
        {
            shell.do_send(Drain);
        }
        is_queued
    }

    /// Returns [`Mailbox::send`] as a function, for a driver.
    pub fn sender(&self) -> impl Fn(I) + use<I> {
        let mailbox = self.clone();
        move |input| mailbox.send(input)
    }

    pub(crate) fn open(&self, shell: Recipient<Drain>) {
        let mut shared = self.lock();
        shared.inbox.open();
        shared.shell.insert(shell).do_send(Drain);
    }

    pub(crate) fn close(&self) {
        self.lock().inbox.close();
    }

    pub(crate) fn take(&self) -> Option<Vec<I>> {
        self.lock().inbox.take()
    }

    pub(crate) fn counts(&self) -> InboxCounts {
        self.lock().inbox.counts()
    }

    fn lock(&self) -> MutexGuard<'_, Shared<I>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<I> Default for Mailbox<I> {
    fn default() -> Self {
        Mailbox(Arc::new(Mutex::new(Shared { inbox: Inbox::default(), shell: None })))
    }
}

impl<I> fmt::Debug for Mailbox<I> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Mailbox").finish_non_exhaustive()
    }
}
