//! The work of `jaco volume target add` before its record is proposed.
//!
//! The owner object is written last. It fixes the password, which a failure would leave untold.

use crate::target::owner;
use crate::volumes::Volumes;
use futures_util::future::try_join_all;
use jaco_model::entity::BackupTarget;
use jaco_model::spec::SecretText;
use jaco_model::view::AddTargetRequest;
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_peers::rpc::{Call, Method};
use jaco_state::host_of;
use jaco_targets::{
    Login, Secrets, Store, check_owner, claim, is_append_only, probe, set_append_only,
};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Makes a node try a target that is not recorded yet.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct ProbeTarget {
    target: BackupTarget,
}

impl Call for ProbeTarget {
    const METHOD: Method = Method::ProbeTarget;
    const TIMEOUT: Duration = Duration::from_secs(180);
    type Reply = ();
}

impl ProbeTarget {
    pub(crate) async fn serve(self, volumes: Volumes) -> Result<(), Fault> {
        let (worker, target) = (volumes.worker.clone(), self.target);
        let probed = worker.run(async move {
            let Secrets { login, .. } = volumes.secrets(&target).await?;
            let (store, _) =
                volumes.connect(&target.url, &login, target.host_key.as_deref()).await?;
            try_out(&*store, &target).await
        });
        probed.await
    }
}

impl Volumes {
    /// Checks or writes the owner of a target, probes it from this node and from `nodes`, and stores
    /// its secrets. Returns the record to propose, and true if the target has `new_password`.
    pub async fn open_target(
        self,
        request: AddTargetRequest,
        new_password: SecretText,
        nodes: Vec<NodeId>,
    ) -> Result<(BackupTarget, bool), Fault> {
        let worker = self.worker.clone();
        worker.run(async move { self.add_target(request, new_password, nodes).await }).await
    }

    async fn add_target(
        &self,
        request: AddTargetRequest,
        new_password: SecretText,
        nodes: Vec<NodeId>,
    ) -> Result<(BackupTarget, bool), Fault> {
        let state = self.state();
        let (us, old) =
            (owner(&state)?, state.backup_targets.get(&request.name).map(AsRef::as_ref));
        let (secrets, is_password_new) = self.choose_secrets(&request, new_password, old).await?;
        let on_same_server = old.filter(|old| server_of(&old.url) == server_of(&request.url));
        let pinned = on_same_server.and_then(|old| old.host_key.as_deref());
        let pinned = request.host_key.as_deref().or(pinned);
        let (store, host_key) = self.connect(&request.url, &secrets.login, pinned).await?;
        if let Some(old) = old.filter(|old| old.url != request.url) {
            check_moved(&*store, old).await?;
        }
        let was_append_only = old.is_some_and(|old| !old.prune) || is_append_only(&*store).await?;
        let claim = |take_over| claim(&*store, &us, &secrets.password, is_password_new, take_over);
        let repositories = old.map(|it| it.repositories.clone()).unwrap_or_default();
        // A target that has had backups is not made anew in the place of a share that is not mounted.
        let may_be_new =
            !request.take_over && (repositories.is_empty() || request.password.is_some());
        let (is_owned, must_claim) = match check_owner(&*store, None).await {
            Ok(()) => claim(false).await.map(|it| (it, !it && request.take_over))?,
            Err(fault) if fault.code == ErrorCode::TargetMissing && may_be_new => (false, true),
            Err(fault) => return Err(fault),
        };
        let json = serde_json::to_vec(&secrets).expect("secrets are only text");
        let target = BackupTarget {
            name: request.name.clone(),
            url: request.url.clone(),
            secret: self.content.add(json).await?,
            host_key,
            prune: request.prune && (request.resume_pruning || !was_append_only),
            owned_in: (is_owned || must_claim).then_some(us.epoch),
            repositories,
            created_at: old.map_or_else(|| self.cluster.now(), |it| it.created_at),
        };
        try_out(&*store, &target).await?;
        self.content.replicate(&target.secret).await?;
        let others = nodes.iter().filter(|node| Some(*node) != self.cluster.me().as_ref());
        try_join_all(Vec::from_iter(others.map(|node| self.probe_from(node, &target)))).await?;
        if target.owned_in.is_some() {
            set_append_only(&*store, !target.prune).await?;
        }
        if must_claim && !claim(request.take_over).await? {
            return Err(Fault::new(
                ErrorCode::TargetNotOwned,
                "another cluster has just claimed it",
            ));
        }
        Ok((target, is_password_new))
    }

    /// Returns the secrets, and true if the password is new. A target that is added again keeps
    /// those that the request lacks, but its login goes to no other server.
    async fn choose_secrets(
        &self,
        request: &AddTargetRequest,
        new_password: SecretText,
        old: Option<&BackupTarget>,
    ) -> Result<(Secrets, bool), Fault> {
        let kept = match old {
            Some(old) if request.password.is_none() => Some(self.secrets(old).await?),
            // The request may be the repair of secrets that are lost.
            Some(old) if request.login == Login::None => self.secrets(old).await.ok(),
            _ => None,
        };
        let (kept_password, mut kept_login) = kept.map(|it| (it.password, it.login)).unzip();
        if old.is_some_and(|old| server_of(&old.url) != server_of(&request.url)) {
            kept_login = None;
        }
        let given_login = Some(request.login.clone()).filter(|it| *it != Login::None);
        let password = request.password.clone().or(kept_password);
        let (is_new, login) = (password.is_none(), given_login.or(kept_login).unwrap_or_default());
        Ok((Secrets { password: password.unwrap_or(new_password), login }, is_new))
    }

    async fn probe_from(&self, node: &NodeId, target: &BackupTarget) -> Result<(), Fault> {
        let probed = self.cluster.rpc().call(node, ProbeTarget { target: target.clone() }).await;
        probed.map_err(|fault| {
            let host = host_of(&self.state(), node);
            let message = format!("the probe from {host} has failed: {}", fault.message);
            Fault { message, ..fault }.with("host", host)
        })
    }
}

/// Returns the parts of a URL that name the server: all but its path.
fn server_of(url: &str) -> (Vec<&str>, &str) {
    let (place, query) = url.split_once('?').unwrap_or((url, ""));
    (place.split('/').take(3).collect(), query)
}

/// Fails unless the files of the target `old` are in `store`. With a wrong URL, its groups would be
/// cut off from their backups.
async fn check_moved(store: &dyn Store, old: &BackupTarget) -> Result<(), Fault> {
    match check_owner(store, None).await {
        Err(fault) if fault.code == ErrorCode::TargetMissing => return Err(not_moved(old)),
        other => other?,
    }
    for repository in &old.repositories {
        if store.read(&format!("{repository}/config")).await?.is_some() {
            return Ok(());
        }
    }
    if old.repositories.is_empty() { Ok(()) } else { Err(not_moved(old)) }
}

fn not_moved(BackupTarget { name, url, .. }: &BackupTarget) -> Fault {
    let message = format!(
        "backup target \"{name}\" exists already, at {url}, and the new URL lacks its files"
    );
    let hint =
        "to move the target, copy all its files there first; a new target needs another name";
    let fault = Fault::new(ErrorCode::AlreadyExists, message).with("kind", "target");
    fault.with("name", name).with("hint", hint)
}

/// Tries what the cluster will do with a target. It writes nothing into that of another cluster.
async fn try_out(store: &dyn Store, target: &BackupTarget) -> Result<(), Fault> {
    match target.owned_in {
        Some(_) => probe(store, target.prune).await,
        None => check_owner(store, None).await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_targets::Directory;

    #[test]
    fn only_the_path_of_a_url_changes_without_a_new_login() {
        let is_same = |one, other| server_of(one) == server_of(other);
        assert!(is_same("sftp://me@nas/a", "sftp://me@nas/b/c"));
        assert!(!is_same("sftp://me@nas/a", "sftp://me@other/a"));
        assert!(!is_same("s3://b/a?endpoint=https://one", "s3://b/a?endpoint=https://other"));
    }

    #[tokio::test]
    async fn a_target_moves_only_to_a_place_that_has_its_files() {
        let directory = tempfile::tempdir().unwrap();
        let store = Directory::open(directory.path()).unwrap().into_store();
        let mut old = jaco_fixtures::data::target("offsite");
        old.repositories = ["gone/db".to_owned(), "shop/db".to_owned()].into();
        let check = async || check_moved(&*store, &old).await.map_err(|fault| fault.code);
        assert_eq!(check().await, Err(ErrorCode::AlreadyExists));
        let us = jaco_targets::Owner { cluster: "c".to_owned(), epoch: 1, lineage: 0 };
        claim(&*store, &us, &SecretText::new("sesame"), true, false).await.unwrap();
        assert_eq!(check().await, Err(ErrorCode::AlreadyExists));
        store.write("shop/db/config", "x".into()).await.unwrap();
        assert_eq!(check().await, Ok(()));
    }
}
