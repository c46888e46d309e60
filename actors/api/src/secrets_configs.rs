//! Handlers for `/v1/secrets` and `/v1/configs`.

use crate::context::Api;
use crate::request::{RequestContext, parse_body};
use crate::response::{ApiError, ApiResult, bad_body};
use actix_web::dev::Payload;
use actix_web::web::{Bytes, Data, Query};
use actix_web::{FromRequest, HttpRequest, HttpResponse};
use jaco_model::command::{Reply, ResourceChange};
use jaco_model::entity::{Object, ObjectKey, ObjectUser};
use jaco_model::spec::{OBJECT_MAX, ObjectKind};
use jaco_model::view::{ObjectRequest, ObjectView, RemovedView};
use jaco_model::{ContentId, DeploymentName, ErrorCode, Fault};
use serde::Deserialize;
use std::future::{Ready, ready};

/// Query of all endpoints in this file.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ObjectQuery {
    deployment: Option<DeploymentName>,
    #[serde(default)]
    force: bool,
}

/// The secret or config that the request's path and query select.
pub(crate) struct ObjectRef {
    key: ObjectKey,
    force: bool,
}

impl FromRequest for ObjectRef {
    type Error = ApiError;
    type Future = Ready<ApiResult<ObjectRef>>;

    fn from_request(request: &HttpRequest, _: &mut Payload) -> Self::Future {
        let is_secret = request.match_pattern().is_some_and(|it| it.starts_with("/v1/secrets"));
        let kind = if is_secret { ObjectKind::Secret } else { ObjectKind::Config };
        let name = request.match_info().query("name").to_owned();
        let query = Query::from_query(request.query_string()).map_err(|error| bad_body(&error));
        ready(query.map(|Query(ObjectQuery { deployment, force })| ObjectRef {
            key: ObjectKey { kind, name, deployment },
            force,
        }))
    }
}

/// `GET /v1/secrets`, `GET /v1/configs`
pub(crate) async fn list(
    api: Data<Api>,
    ObjectRef { key, .. }: ObjectRef,
) -> ApiResult<HttpResponse> {
    let state = api.state()?;
    let listed = state.objects.values().filter(|it| {
        it.key.kind == key.kind && (key.deployment.is_none() || it.key.deployment == key.deployment)
    });
    let views = listed.map(|it| view(it, &state.object_users(it)));
    Ok(HttpResponse::Ok().json(views.collect::<Vec<_>>()))
}

/// `GET /v1/secrets/{name}`, `GET /v1/configs/{name}`
pub(crate) async fn inspect(api: Data<Api>, named: ObjectRef) -> ApiResult<HttpResponse> {
    let state = api.state()?;
    let object = state.object(&named.key)?;
    Ok(HttpResponse::Ok().json(view(object, &state.object_users(object))))
}

/// `GET /v1/configs/{name}/value`
pub(crate) async fn value(api: Data<Api>, named: ObjectRef) -> ApiResult<HttpResponse> {
    let content = api.state()?.object(&named.key)?.content.clone();
    let value = api.content.read(content, OBJECT_MAX).await?;
    Ok(HttpResponse::Ok().content_type("application/octet-stream").body(value))
}

/// `POST /v1/secrets/{name}`, `POST /v1/configs/{name}`
pub(crate) async fn create(
    api: Data<Api>,
    named: ObjectRef,
    request: RequestContext,
    bytes: Bytes,
) -> ApiResult<HttpResponse> {
    let params: ObjectRequest = parse_body(&bytes)?;
    let request = request.with_body(&params);
    let ObjectRequest { content, labels, .. } = params;
    let change =
        ResourceChange::CreateObject { key: named.key.clone(), content: content.clone(), labels };
    store(api, named, &request, &content, change).await
}

/// `POST /v1/secrets/{name}/rotate`, `POST /v1/configs/{name}/rotate`
pub(crate) async fn rotate(
    api: Data<Api>,
    named: ObjectRef,
    request: RequestContext,
    bytes: Bytes,
) -> ApiResult<HttpResponse> {
    let params: ObjectRequest = parse_body(&bytes)?;
    let request = request.with_body(&params);
    let ObjectRequest { content, no_roll, revoke, .. } = params;
    if revoke && no_roll {
        let message =
            "a revoked version cannot stay in use: `revoke` and `no_roll` exclude each other";
        let fault = Fault::new(ErrorCode::ValidationFailed, message);
        return Err(fault.with("field", "revoke").with("reason", "conflict").into());
    }
    let (key, roll) = (named.key.clone(), !no_roll);
    let change = ResourceChange::RotateObject { key, content: content.clone(), roll, revoke };
    store(api, named, &request, &content, change).await
}

/// `DELETE /v1/secrets/{name}`, `DELETE /v1/configs/{name}`
pub(crate) async fn remove(
    api: Data<Api>,
    ObjectRef { key, force }: ObjectRef,
    request: RequestContext,
) -> ApiResult<HttpResponse> {
    let name = key.name.clone();
    let change = ResourceChange::RemoveObject { key, force };
    api.write(&request, async { Ok((change.into(), ())) }).await?;
    Ok(HttpResponse::Ok().json(RemovedView { name }))
}

/// Proposes a change that gives an object this `content`, and responds with the object.
async fn store(
    api: Data<Api>,
    named: ObjectRef,
    request: &RequestContext,
    content: &ContentId,
    change: ResourceChange,
) -> ApiResult<HttpResponse> {
    let prepare = async { accept(&api, content).await.map(|()| (change.into(), ())) };
    match api.write(request, prepare).await? {
        (Reply::Stored { object, users }, ()) => Ok(HttpResponse::Ok().json(view(&object, &users))),
        // Below feature level 6, the reply is empty.
        _ => inspect(api, named).await,
    }
}

/// Checks the size of a value, and replicates it to a second node.
async fn accept(api: &Api, content: &ContentId) -> ApiResult<()> {
    let store = &api.content;
    // Read one byte past the limit to detect an oversized value.
    let size = store.read(content.clone(), OBJECT_MAX + 1).await?.len();
    if !(1..=OBJECT_MAX).contains(&size) {
        return Err(Fault::new(
            ErrorCode::LimitExceeded,
            "the value must be between 1 byte and 512 KiB",
        )
        .with("limit", OBJECT_MAX)
        .into());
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
        used_by: named().map(|(name, _)| name).collect(),
        revisions: named().map(|(name, user)| (name, user.revision.0)).collect(),
        versions_in_use: named()
            .map(|(name, user)| (name, Vec::from_iter(user.versions.clone())))
            .collect(),
    }
}
