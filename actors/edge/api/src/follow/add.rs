//! Handlers that check and add a follow, and the storage of its secrets.

use crate::access::caller::Caller;
use crate::server::cluster_handle::Cluster;
use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::{ApiResult, invalid_field};
use crate::server::target::find_deployment;
use jaco_endpoints::view::{BranchView, FollowRequest, FollowValues, GitLogin};
use jaco_endpoints::{AddFollow, PlanFollow};
use jaco_git_core::{Url, check_branch};
use jaco_model::access::{Rights, TokenScope};
use jaco_model::command::{Command, FollowChange};
use jaco_model::entity::{Follow, FollowProject, FollowSettings, FollowSource};
use jaco_model::spec::OBJECT_MAX;
use jaco_model::{ContentId, ErrorCode, Fault, Millis};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::path::{Component, Path};
use std::sync::Arc;

const EVERY_MAX: Millis = Millis::secs(30 * 86_400);

impl Handle for PlanFollow {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<BranchView> {
        let wanted = complete(&api, &request.caller, &self.name, self.body).await?;
        Ok(api.backend.reach_branch(wanted).await?)
    }
}

impl Handle for AddFollow {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<BranchView> {
        // A digest of the secrets would confirm a guess.
        let public = FollowRequest {
            login: GitLogin::None,
            values: FollowValues::default(),
            ..self.body.clone()
        };
        let request = request.with_body(&public);
        let prepare = async {
            let wanted = complete(&api, &request.caller, &self.name, self.body).await?;
            let deployment = find_deployment(&*api.state()?, &self.name)?;
            let branch = api.backend.reach_branch(wanted.clone()).await?;
            let settings = FollowSettings {
                rights: rights(&self.name, &wanted),
                source: FollowSource {
                    url: wanted.url,
                    branch: wanted.branch,
                    login: store_secret(&api, &wanted.login).await?,
                    host_key: branch.host_key.clone(),
                },
                project: wanted.project,
                values: store_secret(&api, &wanted.values).await?,
                every: Millis::secs(wanted.every_seconds),
            };
            let change = FollowChange::Add(Box::new(settings));
            Ok((Command::ChangeFollow { deployment, change }, branch))
        };
        let (_, branch) = api.write(&request, Box::pin(prepare)).await?;
        Ok(branch)
    }
}

/// Checks a request, and adds the keys that it keeps from the follow which it replaces.
async fn complete(
    cluster: &Cluster,
    caller: &Caller,
    name: &str,
    mut wanted: FollowRequest,
) -> ApiResult<FollowRequest> {
    let state = cluster.read(true).await?;
    // The user of an HTTP URL may be a token.
    wanted.url = wanted.url.parse::<Url>()?.without_user().to_string();
    check_branch(&wanted.branch)?;
    check_interval(wanted.every_seconds)?;
    check_paths(&wanted.project)?;
    encode_secret(&(&wanted.login, &wanted.values))?;
    jaco_state::check_follow_rights(&caller.rights, &rights(name, &wanted))?;

    let old = state.follows.get(name).map(|follow| &follow.settings);
    let Some(old) = old.filter(|old| old.source.url == wanted.url) else { return Ok(wanted) };
    wanted.host_key = wanted.host_key.or_else(|| old.source.host_key.clone());
    if wanted.login == GitLogin::None {
        wanted.login = kept_secret(cluster, &old.source.login).await?;
    }
    if wanted.values.age_key.is_none() {
        let kept: FollowValues = kept_secret(cluster, &old.values).await?;
        wanted.values.age_key = kept.age_key;
    }
    Ok(wanted)
}

/// Returns the default for a secret that is lost, because the request may be its repair.
async fn kept_secret<T: DeserializeOwned + Default>(
    cluster: &Cluster,
    id: &ContentId,
) -> Result<T, Fault> {
    let hint = "try again when all nodes answer; or run `jaco follow rm`, and add the follow \
                again with its keys";
    match cluster.content.read_unless_lost(id, OBJECT_MAX).await {
        Ok(Some(json)) => decode_secret(&json, hint),
        Ok(None) => Ok(T::default()),
        Err(error) => Err(unreadable_secret(&Fault::from(error).message, hint)),
    }
}

fn rights(name: &str, wanted: &FollowRequest) -> Rights {
    let scope =
        if wanted.deploys_all { TokenScope::Deploy } else { TokenScope::DeployOne(name.into()) };
    Rights { scopes: [scope].into(), privileged: wanted.allows_privileged }
}

fn check_interval(seconds: u64) -> Result<(), Fault> {
    if (Follow::EVERY_MIN..=EVERY_MAX).contains(&Millis(seconds.saturating_mul(1_000))) {
        return Ok(());
    }
    let message = format!("the interval must be from {} to {EVERY_MAX}", Follow::EVERY_MIN);
    Err(Fault::new(ErrorCode::Usage, message).with("field", "every_seconds"))
}

fn check_paths(project: &FollowProject) -> Result<(), Fault> {
    let files = project.compose.iter().chain(&project.jaco).chain(&project.env_files);
    for path in files.chain([&project.path]) {
        let is_inside = Path::new(path)
            .components()
            .all(|part| matches!(part, Component::Normal(_) | Component::CurDir));
        if !is_inside || path.contains(char::is_control) {
            let message = format!("{path:?} is not a path from the root of the repository");
            return Err(invalid_field("project", "format", message));
        }
    }
    Ok(())
}

fn encode_secret(secret: &impl Serialize) -> Result<Vec<u8>, Fault> {
    let json = serde_json::to_vec(secret).expect("secrets are only text");
    if json.len() > OBJECT_MAX {
        let message =
            format!("the keys and variables of a follow may have {} KiB", OBJECT_MAX >> 10);
        return Err(Fault::new(ErrorCode::LimitExceeded, message).with("limit", OBJECT_MAX));
    }
    Ok(json)
}

async fn store_secret(cluster: &Cluster, secret: &impl Serialize) -> Result<ContentId, Fault> {
    let id = cluster.content.add(encode_secret(secret)?).await?;
    cluster.content.replicate(&id).await?;
    Ok(id)
}

impl Cluster {
    /// Reads the login or the values of a follow.
    pub async fn read_follow_secret<T: DeserializeOwned>(
        &self,
        id: &ContentId,
    ) -> Result<T, Fault> {
        let hint = "if they are lost, repeat `jaco follow add` with them";
        let json = self.content.read(id.clone(), OBJECT_MAX).await;
        let json = json.map_err(|error| unreadable_secret(&Fault::from(error).message, hint))?;
        decode_secret(&json, hint)
    }
}

fn decode_secret<T: DeserializeOwned>(json: &[u8], hint: &str) -> Result<T, Fault> {
    // The parser's error could quote a secret.
    serde_json::from_slice(json).map_err(|_| unreadable_secret("their form is unknown", hint))
}

fn unreadable_secret(cause: &str, hint: &str) -> Fault {
    let message = format!("cannot read the keys and variables of the follow: {cause}");
    Fault::new(ErrorCode::StorageFailed, message).with("hint", hint)
}
