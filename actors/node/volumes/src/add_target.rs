//! The work of `jaco volume target add` before its record is proposed.
//!
//! The owner object is written last. It fixes the password, which a failure would leave untold.

use crate::target::owner;
use crate::volumes::Volumes;
use futures_util::future::try_join_all;
use jaco_model::entity::BackupTarget;
use jaco_model::spec::SecretText;
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_peers::rpc::{Call, Method};
use jaco_state::host_of;
use jaco_targets::{
    Login, Owner, Patience, Secrets, Store, check_owner, claim, is_append_only, probe,
    set_append_only,
};
use jaco_views::AddTargetRequest;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Makes a node try a target that is not recorded yet.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct ProbeTarget {
    target: BackupTarget,
}

impl Call for ProbeTarget {
    const METHOD: Method = Method::ProbeTarget;
    const TIMEOUT: Duration = Duration::from_mins(3);
    type Reply = ();
}

impl ProbeTarget {
    pub(crate) async fn serve(self, volumes: Volumes) -> Result<(), Fault> {
        let worker = volumes.worker.clone();
        let target = self.target;
        let probed = worker.run(async move {
            let Secrets { login, .. } = volumes.secrets(&target).await?;
            let (store, _) = volumes
                .connect(&target.url, &login, target.host_key.as_deref(), &Patience::brief())
                .await?;
            try_out(&*store, &target).await
        });
        probed.await
    }
}

/// The secrets that a target is added with.
struct ChosenSecrets {
    secrets: Secrets,
    /// Neither the request nor the target's record has a password.
    is_password_new: bool,
}

/// The relation of this cluster to a target that is being added.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ownership {
    Ours,
    /// The target is new, or is taken over.
    ToClaim,
    /// Another cluster owns it, so this one only reads.
    Foreign,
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
        let us = owner(&state)?;
        let old = state.backup_targets.get(&request.name).map(AsRef::as_ref);
        let chosen = self.choose_secrets(&request, new_password, old).await?;
        let ChosenSecrets { secrets, is_password_new } = &chosen;
        let pinned = pinned_key(&request, old);
        let (store, host_key) =
            self.connect(&request.url, &secrets.login, pinned, &Patience::brief()).await?;
        if let Some(old) = old
            && old.url != request.url
        {
            check_moved(&*store, old).await?;
        }
        let was_append_only = old.is_some_and(|old| !old.prune) || is_append_only(&*store).await?;
        let ownership = find_ownership(&*store, &us, &chosen, &request, old).await?;

        let json = serde_json::to_vec(secrets).expect("secrets are only text");
        let target = BackupTarget {
            name: request.name.clone(),
            url: request.url.clone(),
            secret: self.content.add(json).await?,
            host_key,
            prune: request.prune && (request.resume_pruning || !was_append_only),
            owned_in: if ownership == Ownership::Foreign { None } else { Some(us.epoch) },
            repositories: old.map(|old| old.repositories.clone()).unwrap_or_default(),
            created_at: old.map_or_else(|| self.cluster.now(), |old| old.created_at),
        };
        try_out(&*store, &target).await?;
        self.content.replicate(&target.secret).await?;
        self.probe_from_others(&nodes, &target).await?;

        if ownership != Ownership::Foreign {
            set_append_only(&*store, !target.prune).await?;
        }
        if ownership == Ownership::ToClaim
            && !claim(&*store, &us, &secrets.password, *is_password_new, request.take_over).await?
        {
            return Err(claimed_meanwhile());
        }
        Ok((target, *is_password_new))
    }

    /// A target that is added again keeps the secrets that the request lacks, but its login goes to
    /// no other server.
    async fn choose_secrets(
        &self,
        request: &AddTargetRequest,
        new_password: SecretText,
        old: Option<&BackupTarget>,
    ) -> Result<ChosenSecrets, Fault> {
        let kept = match old {
            Some(old) if request.password.is_none() => Some(self.secrets(old).await?),
            // The request may be the repair of secrets that are lost.
            Some(old) => self.secrets(old).await.ok(),
            None => None,
        };
        let mut password = request.password.clone();
        let mut login = request.login.clone();
        if let Some(kept) = kept {
            if password.as_ref().is_none_or(|given| lacks_only_the_mark(given, &kept.password)) {
                password = Some(kept.password);
            }
            if login == Login::None && old.is_some_and(|old| is_on_same_server(old, request)) {
                login = kept.login;
            }
        }
        let is_password_new = password.is_none();
        let secrets = Secrets { password: password.unwrap_or(new_password), login };
        Ok(ChosenSecrets { secrets, is_password_new })
    }

    async fn probe_from_others(
        &self,
        nodes: &[NodeId],
        target: &BackupTarget,
    ) -> Result<(), Fault> {
        let me = self.cluster.me();
        let others = nodes.iter().filter(|node| Some(*node) != me.as_ref());
        let probes = Vec::from_iter(others.map(|node| self.probe_from(node, target)));
        try_join_all(probes).await.map(drop)
    }

    async fn probe_from(&self, node: &NodeId, target: &BackupTarget) -> Result<(), Fault> {
        let probed = self.cluster.rpc().call(node, ProbeTarget { target: target.clone() }).await;
        probed.map_err(|fault| {
            let host = host_of(&self.state(), node);
            let message = format!("the probe from {host} has failed: {}", fault.message);
            Fault { message, ..fault }.with_host(host)
        })
    }
}

/// Returns true if `kept` is `given` after a byte order mark. The repositories open only with
/// `kept`, so it must also go into an owner object that is written anew.
fn lacks_only_the_mark(given: &SecretText, kept: &SecretText) -> bool {
    jaco_text::marked(given.reveal()) == kept.reveal()
}

/// Checks the password of an existing target, and writes nothing.
async fn find_ownership(
    store: &dyn Store,
    us: &Owner,
    chosen: &ChosenSecrets,
    request: &AddTargetRequest,
    old: Option<&BackupTarget>,
) -> Result<Ownership, Fault> {
    // A target that has had backups is not made anew in the place of a share that is not mounted.
    let has_had_backups = old.is_some_and(|old| !old.repositories.is_empty());
    let may_be_new = !request.take_over && (!has_had_backups || request.password.is_some());
    match check_owner(store, None).await {
        Ok(()) => {}
        Err(fault) if fault.code == ErrorCode::TargetMissing && may_be_new => {
            return Ok(Ownership::ToClaim);
        }
        Err(fault) => return Err(fault),
    }
    if claim(store, us, &chosen.secrets.password, chosen.is_password_new, false).await? {
        Ok(Ownership::Ours)
    } else if request.take_over {
        Ok(Ownership::ToClaim)
    } else {
        Ok(Ownership::Foreign)
    }
}

fn claimed_meanwhile() -> Fault {
    Fault::new(ErrorCode::TargetNotOwned, "another cluster has just claimed it")
}

/// Returns the key that the server must have: that of the request, or else the one on record.
fn pinned_key<'a>(request: &'a AddTargetRequest, old: Option<&'a BackupTarget>) -> Option<&'a str> {
    if let Some(given) = &request.host_key {
        return Some(given);
    }
    let old = old?;
    if is_on_same_server(old, request) { old.host_key.as_deref() } else { None }
}

fn is_on_same_server(old: &BackupTarget, request: &AddTargetRequest) -> bool {
    server_of(&old.url) == server_of(&request.url)
}

/// Returns the parts of a URL that name the server: all but its path and its address style.
fn server_of(url: &str) -> (Vec<&str>, Vec<&str>) {
    let (place, query) = url.split_once('?').unwrap_or((url, ""));
    let parameters =
        query.split_terminator('&').filter(|parameter| !parameter.starts_with("style="));
    (place.split('/').take(3).collect(), parameters.collect())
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
    fault.with_name(name).with("hint", hint)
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
        assert!(is_same("s3://b/a", "s3://b/a?style=path"));
    }

    #[tokio::test]
    async fn a_target_moves_only_to_a_place_that_has_its_files() {
        let directory = tempfile::tempdir().unwrap();
        let store = Directory::open(directory.path()).unwrap().into_store();
        let mut old = jaco_fixtures::data::target("offsite");
        old.repositories = ["gone/db".to_owned(), "shop/db".to_owned()].into();
        let check = async || check_moved(&*store, &old).await.map_err(|fault| fault.code);
        assert_eq!(check().await, Err(ErrorCode::AlreadyExists));
        let us = Owner { cluster: "c".to_owned(), epoch: 1, lineage: 0 };
        claim(&*store, &us, &SecretText::new("sesame"), true, false).await.unwrap();
        assert_eq!(check().await, Err(ErrorCode::AlreadyExists));
        store.write("shop/db/config", "x".into()).await.unwrap();
        assert_eq!(check().await, Ok(()));
    }
}
