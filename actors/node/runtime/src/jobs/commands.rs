//! The commands that run in this node's containers for sessions, schedules and backups.
//!
//! The kernel kills them when the first process of their container exits. A stop therefore asks
//! their owners to end them, and waits for that, before it signals the container.

use futures_util::future::join_all;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

/// The id of each command's container, and the flag that tells its owner of the stop.
#[derive(Debug, Default)]
pub(crate) struct Commands(Mutex<Vec<(String, watch::Sender<bool>)>>);

/// Delays the stop of a container until it is dropped, by the grace period at most.
#[derive(Debug)]
pub struct CommandGuard {
    is_stopping: watch::Receiver<bool>,
}

impl CommandGuard {
    /// Completes when the container is to stop. Cancel safe.
    pub async fn until_stop(&mut self) {
        if self.is_stopping.wait_for(|is_stopping| *is_stopping).await.is_err() {
            // The driver is gone, and stops nothing.
            std::future::pending::<()>().await;
        }
    }
}

impl Commands {
    pub(crate) fn guard(&self, container: &str) -> CommandGuard {
        let (flag, is_stopping) = watch::channel(false);
        let mut commands = self.lock();
        commands.retain(|(_, flag)| !flag.is_closed());
        commands.push((container.to_owned(), flag));
        CommandGuard { is_stopping }
    }

    /// Tells the guards of a container of its stop, and waits up to `grace` until they are dropped.
    pub(crate) async fn end(&self, container: &str, grace: Duration) {
        let flags = self.flags_of(container);
        for flag in &flags {
            flag.send_replace(true);
        }
        // A command that outlasts its grace period is killed with the container.
        let _ = timeout(grace, join_all(flags.iter().map(watch::Sender::closed))).await;
    }

    fn flags_of(&self, container: &str) -> Vec<watch::Sender<bool>> {
        let commands = self.lock();
        commands.iter().filter(|(id, _)| id == container).map(|(_, flag)| flag.clone()).collect()
    }

    fn lock(&self) -> MutexGuard<'_, Vec<(String, watch::Sender<bool>)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use std::pin::pin;

    #[tokio::test]
    async fn a_stop_waits_for_the_commands_of_its_own_container() {
        let commands = Commands::default();
        let mut own = commands.guard("web");
        let mut other = commands.guard("db");
        let mut stop = pin!(commands.end("web", Duration::from_hours(1)));
        assert!(stop.as_mut().now_or_never().is_none());
        assert!(own.until_stop().now_or_never().is_some());
        assert!(other.until_stop().now_or_never().is_none());
        drop(own);
        assert!(stop.now_or_never().is_some());
    }

    #[tokio::test]
    async fn a_stop_goes_on_after_the_grace_period_and_spares_later_commands() {
        let commands = Commands::default();
        let _stubborn = commands.guard("web");
        commands.end("web", Duration::ZERO).await;
        assert!(commands.guard("web").until_stop().now_or_never().is_none());
    }
}
