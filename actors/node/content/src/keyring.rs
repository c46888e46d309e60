//! This node's part in the keyring: it gets the data keys, shares them and rotates them.
//!
//! A node's entry may be the last copy of the data keys. So it is replaced only after another member
//! has shown that it opens its own, or by [`Store::reset_keys`].

use crate::disk::Disk;
use crate::error::{Error, Result};
use crate::keys::{DataKeys, SealKey};
use crate::policy::{KeyStep, key_holders, key_step};
use crate::store::Store;
use futures_util::future::join_all;
use jaco_model::command::{Command, KeyringChange, WrappedKeys};
use jaco_model::entity::{Keyring, KeyringMember};
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_state::{State, host_of};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// The longest wait for another member to share the keys.
const KEY_WAIT: Duration = Duration::from_secs(10);

/// The data keys that were last unwrapped.
pub(crate) struct Opened {
    seal_key: Arc<SealKey>,
    wrapped: String,
    disk: Arc<Disk>,
}

impl Store {
    /// The store, opened. The first call in a cluster makes the data key.
    pub(crate) async fn disk(&self) -> Result<Arc<Disk>> {
        let mut states = self.cluster.states();
        let opened = async {
            loop {
                let state = states.borrow_and_update().clone();
                if let Some(disk) = self.open(&state).await {
                    return Ok(disk);
                }
                self.update_keyring().await?;
                states.changed().await.map_err(|_| Error::NoKey)?;
            }
        };
        match tokio::time::timeout(KEY_WAIT, opened).await {
            Ok(opened) => opened,
            Err(_) => Err(self.key_error().await.unwrap_or(Error::NoKey)),
        }
    }

    /// Returns the reason why this node cannot open the data keys, unless it only waits for them.
    pub async fn key_error(&self) -> Option<Error> {
        let state = self.state();
        let me = self.cluster.me()?;
        if state.keyring()?.generation == 0 || self.open(&state).await.is_some() {
            return None;
        }
        if key_holders(&state).next().is_none() {
            let message = "every node that had the data keys was removed";
            let hint = "`jaco restore --extract` takes the content from a backup, and `jaco cluster \
                        reset-keys` gives it up";
            let fault = Fault::new(ErrorCode::StorageFailed, message).with("hint", hint);
            return Some(Error::Cluster(fault));
        }
        if !key_holders(&state).any(|node| *node == me) {
            return None;
        }
        Some(self.seal_key_error(self.load_seal_key(SealKey::read).await.err()))
    }

    /// Proposes the next change of the keyring, if this node is responsible for it.
    pub(crate) async fn update_keyring(&self) -> Result<()> {
        let _one_at_a_time = self.updating_keyring.lock().await;
        let state = self.state();
        let Some((node, cluster)) = self.cluster.me().zip(state.cluster.as_ref()) else {
            return Ok(());
        };
        let keyring = state.keyring().cloned().unwrap_or_default();
        let disk = self.open(&state).await;
        if let Some(error) = self.key_error().await
            && !self.ask_holders(&state, &node).await.iter().any(|(_, reply)| reply.is_ok())
        {
            return Err(error);
        }
        let seal_key = match self.opened.lock().await.as_ref() {
            Some(opened) if disk.is_some() => opened.seal_key.clone(),
            _ => self.usable_seal_key().await?,
        };
        let present = || Ok::<_, Error>(disk.as_ref().ok_or(Error::NoKey)?.keys.clone());
        let for_all =
            |keys: DataKeys| wrap(&keyring, &keys, |node, _| state.nodes.contains_key(node));
        let change = match key_step(&state, &keyring, &node, &seal_key.public) {
            None => return Ok(()),
            Some(KeyStep::Enrol) => KeyringChange::Enrol(seal_key.public.clone()),
            Some(KeyStep::Generate) => {
                KeyringChange::Rotate(for_all(DataKeys::generate(&cluster.cluster_id, 1)?))
            }
            Some(KeyStep::Rotate) => KeyringChange::Rotate(for_all(present()?.rotated()?)),
            Some(KeyStep::Share) => {
                KeyringChange::Share(wrap(&keyring, &present()?, |_, member| {
                    member.wrapped.is_none()
                }))
            }
        };
        match self.cluster.propose(Command::ChangeKeyring { node, change }).await {
            // Another member was faster.
            Err(fault) if fault.code == ErrorCode::Conflict => Ok(()),
            result => result.map_err(Error::Cluster),
        }
    }

    /// Fails unless it is certain that no member opens the data keys.
    pub async fn check_keys_lost(&self) -> Result<()> {
        let state = self.state();
        let me = self.cluster.me().ok_or(Error::NoKey)?;
        let intact = |node: &NodeId| {
            let message =
                format!("{} has the data keys, so nothing is lost", host_of(&state, node));
            Fault::new(ErrorCode::InUse, message).with("kind", "key")
        };
        if state.keyring().is_none_or(|keyring| keyring.generation == 0)
            || self.open(&state).await.is_some()
        {
            return Err(Error::Cluster(intact(&me)));
        }
        if let Some(error @ Error::SealKey { is_lost: false, .. }) = self.key_error().await {
            return Err(error);
        }
        for (node, reply) in self.ask_holders(&state, &me).await {
            let fault = match reply.map_err(Fault::from) {
                Ok(()) => intact(node),
                // A member that is starting or cannot read its seal key does not name the file.
                Err(fault) if fault.path().is_some() => continue,
                Err(fault) if fault.code == ErrorCode::StorageFailed => {
                    let host = host_of(&state, node);
                    let message = format!("{host} may have the data keys, and cannot read them");
                    let hint = format!("run `jaco doctor` on {host}");
                    Fault::new(ErrorCode::InUse, message).with("kind", "key").with("hint", hint)
                }
                Err(_) => {
                    let host = host_of(&state, node);
                    let message = format!("{host} may have the data keys, and does not respond");
                    let hint = format!("bring it back, or: jaco node remove --force {host}");
                    Fault::new(ErrorCode::InUse, message).with("kind", "key").with("hint", hint)
                }
            };
            return Err(Error::Cluster(fault));
        }
        Ok(())
    }

    /// Replaces data keys that no member opens. All stored content becomes unreadable for good.
    pub async fn reset_keys(&self) -> Result<()> {
        let _one_at_a_time = self.updating_keyring.lock().await;
        let state = self.state();
        self.check_keys_lost().await?;
        let (node, cluster) = self.cluster.me().zip(state.cluster.as_ref()).ok_or(Error::NoKey)?;
        let based_on = state.keyring().map_or(0, |keyring| keyring.generation);
        let keys = DataKeys::generate(&cluster.cluster_id, based_on + 1)?;
        let public_key = self.usable_seal_key().await?.public.clone();
        // The other members lose their entries, so they enrol again.
        let own = KeyringMember { wrapped: keys.wrap(&public_key), public_key };
        let members = [(node.clone(), own)].into();
        let change = KeyringChange::Rotate(WrappedKeys { based_on, members });
        self.cluster.propose(Command::ChangeKeyring { node, change }).await.map_err(Error::Cluster)
    }

    /// The store, if the state has keys that this node's seal key opens. Until then every call reads
    /// the file, so that putting it back needs no restart.
    pub(crate) async fn open(&self, state: &State) -> Option<Arc<Disk>> {
        let (keyring, cluster) = state.keyring().zip(state.cluster.as_ref())?;
        // Found by key and not by node id: secrets are needed before a leader confirms the membership.
        let wrapped_for = |key: &SealKey| key.entry_in(keyring);
        let mut opened = self.opened.lock().await;
        let known = opened.as_ref().map(|opened| opened.seal_key.clone());
        let seal_key = match known.filter(|key| wrapped_for(key).is_some()) {
            Some(key) => key,
            None => self.load_seal_key(SealKey::read).await.ok()?,
        };
        let wrapped = wrapped_for(&seal_key)?;
        if opened.as_ref().is_none_or(|known| known.wrapped != *wrapped) {
            let keys = seal_key.unwrap(&cluster.cluster_id, wrapped)?;
            let disk = Arc::new(Disk::new(&self.data_dir, keys));
            *opened = Some(Opened { seal_key, wrapped: wrapped.clone(), disk });
        }
        opened.as_ref().map(|opened| opened.disk.clone())
    }

    /// Asks each other member with an entry whether it opens the data keys. The entry alone proves
    /// nothing, because that member may have lost its seal key too.
    async fn ask_holders<'a>(
        &self,
        state: &'a State,
        me: &NodeId,
    ) -> Vec<(&'a NodeId, Result<()>)> {
        let others = key_holders(state).filter(|node| *node != me);
        join_all(others.map(|node| async move { (node, self.probe_keys(node).await) })).await
    }

    async fn usable_seal_key(&self) -> Result<Arc<SealKey>> {
        let key = self.load_seal_key(SealKey::read_or_create).await;
        key.map_err(|error| self.seal_key_error(Some(error)))
    }

    async fn load_seal_key(
        &self,
        load: fn(&Path) -> io::Result<SealKey>,
    ) -> io::Result<Arc<SealKey>> {
        let path = self.seal_key_path();
        tokio::task::spawn_blocking(move || load(&path).map(Arc::new)).await?
    }

    /// `cause` is `None` if the file holds a key, but not the right one.
    fn seal_key_error(&self, cause: Option<io::Error>) -> Error {
        let is_lost = cause.as_ref().is_none_or(SealKey::is_lost);
        let problem = match cause {
            None => "holds another key than this node's".to_owned(),
            Some(error) if error.kind() == io::ErrorKind::NotFound => "is missing".to_owned(),
            Some(error) if error.kind() == io::ErrorKind::InvalidData => "is damaged".to_owned(),
            Some(error) => format!("cannot be used ({error})"),
        };
        Error::SealKey { path: self.seal_key_path(), problem, is_lost }
    }

    fn seal_key_path(&self) -> PathBuf {
        SealKey::path(&self.data_dir)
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
