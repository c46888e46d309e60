//! This node's part in the keyring: it gets the data keys, shares them and rotates them.

use crate::disk::Disk;
use crate::error::{Error, Result, blocking};
use crate::keys::{DataKeys, SealKey};
use crate::policy::{KeyStep, key_step};
use crate::store::Store;
use jaco_model::command::{Command, KeyringChange, WrappedKeys};
use jaco_model::entity::{Keyring, KeyringMember};
use jaco_model::{ErrorCode, NodeId};
use jaco_state::State;
use std::sync::Arc;
use std::time::Duration;

/// The longest wait for another member to share the keys.
const KEY_WAIT: Duration = Duration::from_secs(10);

impl Store {
    /// The store, opened. The first call in a cluster makes the data key.
    pub(crate) async fn disk(&self) -> Result<Arc<Disk>> {
        let mut states = self.cluster.states();
        let opened = async {
            loop {
                let state = states.borrow_and_update().clone();
                if let Some(disk) = self.open(&state).await? {
                    return Ok(disk);
                }
                self.update_keyring().await?;
                states.changed().await.map_err(|_| Error::NoKey)?;
            }
        };
        tokio::time::timeout(KEY_WAIT, opened).await.unwrap_or(Err(Error::NoKey))
    }

    /// Proposes the next change of the keyring, if this node is responsible for it.
    pub(crate) async fn update_keyring(&self) -> Result<()> {
        let _one_at_a_time = self.updating_keyring.lock().await;
        let state = self.state();
        let Some((node, cluster)) = self.cluster.me().zip(state.cluster.as_ref()) else {
            return Ok(());
        };
        let keyring = state.keyring().cloned().unwrap_or_default();
        let public_key = &self.seal_key().await?.public;
        let present =
            async || Ok::<_, Error>(self.open(&state).await?.ok_or(Error::NoKey)?.keys.clone());
        let for_all =
            |keys: DataKeys| wrap(&keyring, &keys, |node, _| state.nodes.contains_key(node));
        let change = match key_step(&state, &keyring, &node, public_key) {
            None => return Ok(()),
            Some(KeyStep::Enrol) => KeyringChange::Enrol(public_key.clone()),
            Some(KeyStep::Generate) => {
                KeyringChange::Rotate(for_all(DataKeys::generate(&cluster.cluster_id)?))
            }
            Some(KeyStep::Rotate) => KeyringChange::Rotate(for_all(present().await?.rotated()?)),
            Some(KeyStep::Share) => {
                KeyringChange::Share(wrap(&keyring, &present().await?, |_, it| {
                    it.wrapped.is_none()
                }))
            }
        };
        match self.cluster.propose(Command::ChangeKeyring { node, change }).await {
            // Another member was faster.
            Err(fault) if fault.code == ErrorCode::Conflict => Ok(()),
            result => result.map_err(Error::Cluster),
        }
    }

    /// The store, if the state has keys for this node.
    pub(crate) async fn open(&self, state: &State) -> Result<Option<Arc<Disk>>> {
        let seal_key = self.seal_key().await?;
        // Found by key and not by node id: secrets are needed before a leader confirms the membership.
        let own = state.keyring().and_then(|it| {
            it.members.values().find(|it| it.public_key == seal_key.public && it.wrapped.is_some())
        });
        let Some((wrapped, cluster)) =
            own.and_then(|it| it.wrapped.as_ref()).zip(state.cluster.as_ref())
        else {
            return Ok(None);
        };
        let mut opened = self.opened.lock().await;
        if opened.as_ref().is_none_or(|(known, _)| known != wrapped) {
            let keys = seal_key.unwrap(&cluster.cluster_id, wrapped).ok_or(Error::NoKey)?;
            *opened = Some((
                wrapped.clone(),
                Arc::new(Disk { root: self.data_dir.join("content"), keys }),
            ));
        }
        Ok(opened.as_ref().map(|(_, disk)| disk.clone()))
    }

    async fn seal_key(&self) -> Result<&SealKey> {
        let path = self.data_dir.join("keys/seal.key");
        self.seal_key.get_or_try_init(|| blocking(move || Ok(SealKey::open(&path)?))).await
    }
}

fn wrap(
    keyring: &Keyring,
    keys: &DataKeys,
    is_for: impl Fn(&NodeId, &KeyringMember) -> bool,
) -> WrappedKeys {
    let mut members = keyring.members.clone();
    members.retain(|node, member| is_for(node, member));
    members.values_mut().for_each(|member| member.wrapped = keys.wrap(&member.public_key));
    WrappedKeys { based_on: keyring.generation, members }
}
