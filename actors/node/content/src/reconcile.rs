//! Background loops that reconcile keys, copies and unpacked files with the state.

use crate::disk::Disk;
use crate::error::Result;
use crate::policy::{self, same_assignments, same_members};
use crate::store::Store;
use futures_util::future::join_all;
use jaco_peers::rpc::ReadIndex;
use jaco_queries::live_content;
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
            if !has_failed && let Some(Err(error)) = &outcome {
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
        let state = self.state();
        let mut outcome = Ok(());
        for id in policy::assigned_content(&state, &me) {
            outcome = self.fetch(id).await.and(outcome);
        }
        outcome
    }

    /// Removes the files that this node sealed in another lineage, under a key that this one lacks.
    /// A state that is out of date also lacks keys, so a leader must confirm it after the listing.
    async fn remove_foreign_files(&self) -> Result<()> {
        if self.state().last_recovery().is_none() {
            return Ok(());
        }
        let mut files = self.on_disk(Disk::unknown_keys).await?;
        if files.is_empty() || !self.is_current().await {
            return Ok(());
        }
        self.on_disk(move |disk| {
            files.retain(|(_, header)| disk.keys.lacks_key_of(header));
            Ok(files.iter().try_for_each(|(path, _)| std::fs::remove_file(path))?)
        })
        .await
    }

    /// Returns true if the state has all that the leader has committed.
    async fn is_current(&self) -> bool {
        let state = self.state();
        let rpc = self.cluster.rpc();
        let replies = join_all(state.nodes.keys().map(|node| rpc.call(node, ReadIndex))).await;
        replies
            .into_iter()
            .flatten()
            .max()
            .is_some_and(|committed| committed <= self.state().applied_index)
    }

    async fn clean(&self) -> Result<()> {
        self.remove_foreign_files().await?;
        self.collect_garbage().await?;
        let _collecting = self.collecting.lock().await;
        self.on_disk(Disk::reseal).await
    }

    /// Removes the content that nothing has used for long enough.
    pub async fn collect_garbage(&self) -> Result<()> {
        // Until a member has caught up, its state may lack the users of some content.
        if self.cluster.me().is_none() {
            return Ok(());
        }
        let _collecting = self.collecting.lock().await;
        let live = live_content(&self.state()).into_iter().cloned().collect();
        self.on_disk(move |disk| disk.collect_garbage(&live, policy::garbage_age(disk.usage())))
            .await
    }
}
