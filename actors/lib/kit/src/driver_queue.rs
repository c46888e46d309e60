//! The bounded queue from a shell to a driver's thread that opens and closes sockets.
//!
//! A shell never waits, so a full queue must refuse. A core repeats a refused opening, but it sends
//! a closing only once. So each opening reserves a place for its closing.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::mpsc::{self, OwnedPermit};

/// The error of an opening for which the queue has no room.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the driver's thread is behind with its work")]
pub struct QueueFull;

/// The sending half of a queue of commands `C` about sockets with keys `K`.
///
/// The queue ends with its last clone. Commands for a thread that has exited are dropped.
pub struct DriverQueue<K, C> {
    commands: mpsc::Sender<C>,
    closings: Arc<Mutex<BTreeMap<K, OwnedPermit<C>>>>,
}

impl<K: Ord, C> DriverQueue<K, C> {
    /// Creates a queue with `capacity` places for open sockets and waiting commands together.
    pub fn new(capacity: usize) -> (DriverQueue<K, C>, mpsc::Receiver<C>) {
        let (commands, inbox) = mpsc::channel(capacity);
        (DriverQueue { commands, closings: Arc::default() }, inbox)
    }

    /// Reserves the places for a command that opens the socket `key`, and for its closing.
    ///
    /// # Errors
    /// Fails if they do not both fit.
    pub fn reserve_opening(&self, key: K) -> Result<Opening<C>, QueueFull> {
        let opening = self.reserve()?;
        if let Entry::Vacant(entry) = self.closings().entry(key)
            && let Some(closing) = self.reserve()?
        {
            entry.insert(closing);
        }
        Ok(Opening(opening))
    }

    /// Queues a command that closes the socket `key`. Does nothing unless that was opened since it
    /// was last closed.
    pub fn close(&self, key: &K, command: C) {
        if let Some(closing) = self.closings().remove(key) {
            closing.send(command);
        }
    }

    /// Queues a command, or drops it if the queue is full. The thread then still has a command to
    /// receive, because reservations alone never fill the queue.
    pub fn offer(&self, command: C) {
        drop(self.commands.try_send(command));
    }

    /// Waits for a place and queues a command. A shell must not call this.
    pub async fn send(&self, command: C) {
        drop(self.commands.send(command).await);
    }

    /// Returns `None` if the thread has exited.
    fn reserve(&self) -> Result<Option<OwnedPermit<C>>, QueueFull> {
        match self.commands.clone().try_reserve_owned() {
            Ok(place) => Ok(Some(place)),
            Err(TrySendError::Closed(_)) => Ok(None),
            Err(TrySendError::Full(_)) => Err(QueueFull),
        }
    }

    fn closings(&self) -> MutexGuard<'_, BTreeMap<K, OwnedPermit<C>>> {
        self.closings.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<K, C> Clone for DriverQueue<K, C> {
    fn clone(&self) -> DriverQueue<K, C> {
        DriverQueue { commands: self.commands.clone(), closings: self.closings.clone() }
    }
}

impl<K, C> fmt::Debug for DriverQueue<K, C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DriverQueue").field("free", &self.commands.capacity()).finish()
    }
}

/// The place of a command that opens a socket.
#[derive(Debug)]
pub struct Opening<C>(Option<OwnedPermit<C>>);

impl<C> Opening<C> {
    pub fn send(self, command: C) {
        if let Some(place) = self.0 {
            place.send(command);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::mpsc::error::TryRecvError;

    fn received(inbox: &mut mpsc::Receiver<&'static str>) -> Vec<&'static str> {
        std::iter::from_fn(|| inbox.try_recv().ok()).collect()
    }

    #[test]
    fn a_full_queue_refuses_openings_and_drops_offers_but_takes_closings() {
        let (queue, mut inbox) = DriverQueue::new(3);
        queue.reserve_opening(80).unwrap().send("open 80");
        assert_eq!(queue.reserve_opening(443).unwrap_err(), QueueFull);
        queue.offer("fits");
        queue.offer("dropped");
        queue.close(&80, "close 80");
        assert_eq!(received(&mut inbox), ["open 80", "fits", "close 80"]);
        queue.reserve_opening(443).unwrap().send("open 443");
    }

    #[test]
    fn a_socket_has_one_closing_however_often_it_is_opened() {
        let (queue, mut inbox) = DriverQueue::new(3);
        queue.close(&80, "never opened");
        queue.reserve_opening(80).unwrap().send("open");
        queue.reserve_opening(80).unwrap().send("open again");
        queue.close(&80, "close");
        queue.close(&80, "closed already");
        assert_eq!(received(&mut inbox), ["open", "open again", "close"]);
    }

    #[test]
    fn reservations_do_not_keep_the_queue_open() {
        let (queue, mut inbox) = DriverQueue::new(2);
        queue.reserve_opening(80).unwrap().send("open");
        drop(queue);
        assert_eq!(received(&mut inbox), ["open"]);
        assert_eq!(inbox.try_recv(), Err(TryRecvError::Disconnected));
    }
}
