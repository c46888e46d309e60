//! Handlers for `/v1/secrets` and `/v1/configs`.

use crate::cluster::work::Effects;
use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::{ApiResult, invalid_field, unexpected_reply};
use actix_web::web::Bytes;
use jaco_endpoints::view::{ObjectRequest, ObjectView, RemovedView};
use jaco_endpoints::{
    CreateConfig, CreateSecret, GetConfig, GetConfigValue, GetSecret, ListConfigs, ListSecrets,
    ObjectQuery, RemoveConfig, RemoveSecret, RotateConfig, RotateSecret,
};
use jaco_model::command::{Reply, ResourceChange};
use jaco_model::entity::{Object, ObjectKey, ObjectUser};
use jaco_model::spec::ObjectKind::{Config, Secret};
use jaco_model::spec::{OBJECT_MAX, ObjectKind};
use jaco_model::{ContentId, ErrorCode, Fault};
use std::sync::Arc;

impl Handle for ListSecrets {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<Vec<ObjectView>> {
        list(&api, Secret, self.query)
    }
}

impl Handle for GetSecret {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<ObjectView> {
        inspect(&api, &key(Secret, self.name, self.query))
    }
}

impl Handle for CreateSecret {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<ObjectView> {
        create(&api, request, key(Secret, self.name, self.query), self.body).await
    }
}

impl Handle for RotateSecret {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<ObjectView> {
        rotate(&api, request, key(Secret, self.name, self.query), self.body).await
    }
}

impl Handle for RemoveSecret {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<RemovedView> {
        remove(&api, request, self.query.force, key(Secret, self.name, self.query)).await
    }
}

impl Handle for ListConfigs {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<Vec<ObjectView>> {
        list(&api, Config, self.query)
    }
}

impl Handle for GetConfig {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<ObjectView> {
        inspect(&api, &key(Config, self.name, self.query))
    }
}

impl Handle for CreateConfig {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<ObjectView> {
        create(&api, request, key(Config, self.name, self.query), self.body).await
    }
}

impl Handle for RotateConfig {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<ObjectView> {
        rotate(&api, request, key(Config, self.name, self.query), self.body).await
    }
}

impl Handle for RemoveConfig {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<RemovedView> {
        remove(&api, request, self.query.force, key(Config, self.name, self.query)).await
    }
}

impl Handle for GetConfigValue {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<Bytes> {
        let content = api.state()?.object(&key(Config, self.name, self.query))?.content.clone();
        Ok(api.content.read(content, OBJECT_MAX).await?.into())
    }
}

fn key(kind: ObjectKind, name: String, query: ObjectQuery) -> ObjectKey {
    ObjectKey { kind, name, deployment: query.deployment }
}

fn list(api: &Api, kind: ObjectKind, query: ObjectQuery) -> ApiResult<Vec<ObjectView>> {
    let state = api.state()?;
    let of = query.deployment;
    let listed = state
        .objects
        .values()
        .filter(|object| object.key.kind == kind && (of.is_none() || object.key.deployment == of));
    Ok(listed.map(|object| view(object, &state.object_users(object))).collect())
}

fn inspect(api: &Api, key: &ObjectKey) -> ApiResult<ObjectView> {
    let state = api.state()?;
    let object = state.object(key)?;
    Ok(view(object, &state.object_users(object)))
}

async fn create(
    api: &Api,
    request: RequestContext,
    key: ObjectKey,
    body: ObjectRequest,
) -> ApiResult<ObjectView> {
    let request = request.with_body(&body);
    let ObjectRequest { content, labels, .. } = body;
    let change = ResourceChange::CreateObject { key, content: content.clone(), labels };
    store(api, &request, &content, change).await
}

async fn rotate(
    api: &Api,
    request: RequestContext,
    key: ObjectKey,
    body: ObjectRequest,
) -> ApiResult<ObjectView> {
    let request = request.with_body(&body);
    let ObjectRequest { content, no_roll, revoke, .. } = body;
    if revoke && no_roll {
        let message =
            "a revoked version cannot stay in use: `revoke` and `no_roll` exclude each other";
        return Err(invalid_field("revoke", "conflict", message).into());
    }
    let roll = !no_roll;
    let change = ResourceChange::RotateObject { key, content: content.clone(), roll, revoke };
    store(api, &request, &content, change).await
}

async fn remove(
    api: &Api,
    request: RequestContext,
    force: bool,
    key: ObjectKey,
) -> ApiResult<RemovedView> {
    let name = key.name.clone();
    let change = ResourceChange::RemoveObject { key, force };
    api.write(&request, async { Ok((change.into(), ())) }).await?;
    Ok(RemovedView { name })
}

/// Proposes a change that gives an object this `content`, and returns the object.
async fn store(
    api: &Api,
    request: &RequestContext,
    content: &ContentId,
    change: ResourceChange,
) -> ApiResult<ObjectView> {
    let prepare = async {
        api.check_content(&*api.state()?, &request.caller, vec![content])?;
        accept(api, content).await.map(|()| (change.into(), ()))
    };
    let (reply, (), Effects { work, visitors }) = api.write_with_effects(request, prepare).await?;
    let Reply::Stored { object, users } = reply else { return Err(unexpected_reply()) };
    Ok(ObjectView { work, visitors, ..view(&object, &users) })
}

/// Checks the size of a value, and replicates it to a second node.
async fn accept(api: &Api, content: &ContentId) -> ApiResult<()> {
    let store = &api.content;
    // Read one byte past the limit to detect an oversized value.
    let size = store.read(content.clone(), OBJECT_MAX + 1).await?.len();
    if !(1..=OBJECT_MAX).contains(&size) {
        let message = "the value must be between 1 byte and 512 KiB";
        return Err(Fault::new(ErrorCode::LimitExceeded, message).with("limit", OBJECT_MAX).into());
    }
    api.require_majority().await?;
    Ok(store.replicate(content).await?)
}

fn view(object: &Object, users: &[ObjectUser]) -> ObjectView {
    let named = || users.iter().map(|user| (user.deployment.to_string(), user));
    ObjectView {
        name: object.key.name.clone(),
        deployment: object.key.deployment.as_ref().map(ToString::to_string),
        version: object.version,
        created_at: object.created_at.to_string(),
        updated_at: object.updated_at.to_string(),
        labels: object.labels.clone(),
        work: Vec::new(),
        visitors: Vec::new(),
        used_by: named().map(|(name, _)| name).collect(),
        revisions: named().map(|(name, user)| (name, user.revision.0)).collect(),
        versions_in_use: named()
            .map(|(name, user)| (name, Vec::from_iter(user.versions.clone())))
            .collect(),
    }
}
