//! The containers that the engine has locked for a copy.
//!
//! During an archive call, every other request about that container waits. Unanswered inspections
//! would look like a lost engine, and a stop would use up its grace period before the signal.

use crate::engine::Engine;
use crate::error::fault;
use bollard::errors::Error as ClientError;
use bollard::models::ContainerInspectResponse;
use jaco_runtime_core::EngineFault;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

/// The time that a copy gets to end after it is cut.
const CUT_WITHIN: Duration = Duration::from_secs(10);

/// By container id.
pub(crate) type Locks = watch::Sender<BTreeMap<String, Locked>>;

#[derive(Debug)]
pub(crate) struct Locked {
    /// The engine cannot change it during the lock.
    inspected: ContainerInspectResponse,
    copies: usize,
    is_cut: bool,
}

/// Marks a container as locked, until it is dropped.
#[derive(Debug)]
pub struct CopyLock {
    locks: Locks,
    id: String,
}

impl CopyLock {
    /// Completes when the copy must end, because the container is to stop.
    pub async fn until_cut(&self) {
        let is_cut =
            |all: &BTreeMap<_, Locked>| all.get(&self.id).is_some_and(|locked| locked.is_cut);
        let _ = self.locks.subscribe().wait_for(is_cut).await;
    }
}

impl Drop for CopyLock {
    fn drop(&mut self) {
        self.locks.send_modify(|all| {
            all.entry(self.id.clone()).and_modify(|locked| locked.copies -= 1);
            all.retain(|_, locked| locked.copies > 0);
        });
    }
}

impl Engine {
    /// Announces an archive call that may take long.
    pub async fn lock_for_copy(&self, container: &str) -> Result<CopyLock, EngineFault> {
        let inspected = self.inspect_container(container).await;
        let inspected = inspected.map_err(|error| fault("copy", &error))?;
        let id = inspected.id.clone().unwrap_or_default();
        self.locks().send_modify(|all| {
            all.entry(id.clone())
                .or_insert(Locked { inspected, copies: 0, is_cut: false })
                .copies += 1;
        });
        Ok(CopyLock { locks: self.locks().clone(), id })
    }

    /// Completes when no copy locks the container.
    pub async fn until_unlocked(&self, container: &str) {
        let mut locks = self.locks().subscribe();
        let _ = locks.wait_for(|all| !all.values().any(|locked| locked.is(container))).await;
    }

    /// Inspects a container by id or name, also while it is locked.
    pub(crate) async fn inspect_container(
        &self,
        container: &str,
    ) -> Result<ContainerInspectResponse, ClientError> {
        let docker = self.query_client();
        tokio::select! {
            biased;
            inspected = self.until_locked(container) => Ok(inspected),
            found = Box::pin(docker.inspect_container(container, None)) => found,
        }
    }

    /// Ends the copies of a container, and runs `work`, during which new ones end too.
    pub(crate) async fn cutting_copies<T>(
        &self,
        container: &str,
        work: impl Future<Output = T>,
    ) -> T {
        let cut = async || {
            self.locks().send_modify(|all| {
                all.values_mut()
                    .filter(|locked| locked.is(container))
                    .for_each(|locked| locked.is_cut = true);
            });
            let _ = timeout(CUT_WITHIN, self.until_unlocked(container)).await;
        };
        cut().await;
        let mut work = Box::pin(work);
        loop {
            tokio::select! {
                done = &mut work => return done,
                _ = self.until_locked(container) => cut().await,
            }
        }
    }

    async fn until_locked(&self, container: &str) -> ContainerInspectResponse {
        let mut locks = self.locks().subscribe();
        loop {
            if let Some(locked) =
                locks.borrow_and_update().values().find(|locked| locked.is(container))
            {
                return locked.inspected.clone();
            }
            // `self` keeps the channel open.
            let _ = locks.changed().await;
        }
    }
}

impl Locked {
    fn is(&self, container: &str) -> bool {
        let name = self.inspected.name.as_deref().map(|name| name.trim_start_matches('/'));
        [self.inspected.id.as_deref(), name].contains(&Some(container))
    }
}
