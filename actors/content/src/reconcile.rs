//! Background loops that reconcile keys, copies and unpacked files with the state.

use crate::error::Result;
use crate::policy::{self, same_assignments, same_members};
use crate::store::Store;
use jaco_state::State;
use std::sync::Arc;

impl Store {
    /// Runs for the life of the daemon. The loops are separate, so that a long transfer delays no key.
    pub async fn run(&self) {
        let none_ended =
            |a: &State, b: &State| policy::none_ended(a, b, self.cluster.me().as_ref());
        tokio::join!(
            self.repeat("keyring", same_members, || self.update_keyring()),
            self.repeat("copies", same_assignments, || self.keep_copies()),
            self.repeat("garbage", |a, b| a.keyrings.ptr_eq(&b.keyrings), || self.clean()),
            self.repeat("mounts", none_ended, || self.remove_unused_mounts()),
            self.watch_writes(),
        );
    }

    async fn repeat<F: Future<Output = Result<()>>>(
        &self,
        task: &str,
        is_same: impl Fn(&State, &State) -> bool,
        pass: impl Fn() -> F,
    ) {
        let mut states = self.cluster.states();
        let mut has_failed = false;
        while states.wait_for(|state| state.keyring().is_some()).await.is_ok() {
            let mut seen = self.state();
            // Until a member has caught up, its state may lack the users of some content.
            let outcome = if self.cluster.me().is_some() { Some(pass().await) } else { None };
            if let Some(Err(error)) = outcome.as_ref().filter(|_| !has_failed) {
                tracing::warn!(task, %error, "content store upkeep failed and is tried again");
            }
            has_failed = matches!(outcome, Some(Err(_)));
            let pause = policy::pause(matches!(outcome, Some(Ok(()))));
            let changed = states.wait_for(|state| {
                !is_same(&std::mem::replace::<Arc<State>>(&mut seen, state.clone()), state)
            });
            let _ = tokio::time::timeout(pause, changed).await;
        }
    }

    async fn keep_copies(&self) -> Result<()> {
        let Some(me) = self.cluster.me() else { return Ok(()) };
        self.disk().await?;
        let (state, mut outcome) = (self.state(), Ok(()));
        for id in policy::assigned_content(&state, &me) {
            outcome = self.fetch(id).await.and(outcome);
        }
        outcome
    }

    async fn clean(&self) -> Result<()> {
        let live = self.state().live_content().into_iter().cloned().collect();
        self.on_disk(move |disk| {
            disk.collect_garbage(&live, policy::garbage_age(disk.usage()))?;
            disk.reseal()
        })
        .await
    }
}
