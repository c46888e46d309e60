//! Handlers for `/v1/secrets` and `/v1/configs`.

use crate::context::Api;
use crate::request::{RequestContext, parse_body};
use crate::response::{ApiError, ApiResult, bad_body};
use actix_web::dev::Payload;
use actix_web::web::{Bytes, Data, Query};
use actix_web::{FromRequest, HttpRequest, HttpResponse};
use jaco_model::command::ResourceChange;
use jaco_model::entity::{Object, ObjectKey};
use jaco_model::spec::{OBJECT_MAX, ObjectKind};
use jaco_model::view::{ObjectRequest, ObjectView, RemovedView};
use jaco_model::{DeploymentName, ErrorCode, Fault};
use jaco_state::State;
use serde::Deserialize;
use std::collections::BTreeMap;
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
    Ok(HttpResponse::Ok().json(listed.map(|it| view(&state, it)).collect::<Vec<_>>()))
}

/// `GET /v1/secrets/{name}`, `GET /v1/configs/{name}`
pub(crate) async fn inspect(api: Data<Api>, named: ObjectRef) -> ApiResult<HttpResponse> {
    let state = api.state()?;
    Ok(HttpResponse::Ok().json(view(&state, state.object(&named.key)?)))
}

/// `GET /v1/configs/{name}/value`
pub(crate) async fn value(api: Data<Api>, named: ObjectRef) -> ApiResult<HttpResponse> {
    let content = api.state()?.object(&named.key)?.content.clone();
    let value = api.backend.content()?.read(content, OBJECT_MAX).await?;
    Ok(HttpResponse::Ok().content_type("application/octet-stream").body(value))
}

/// `POST /v1/secrets/{name}`, `POST /v1/configs/{name}`
pub(crate) async fn create(
    api: Data<Api>,
    named: ObjectRef,
    request: RequestContext,
    bytes: Bytes,
) -> ApiResult<HttpResponse> {
    let ObjectRequest { content, labels, .. } = accept(&api, &bytes).await?;
    let change = ResourceChange::CreateObject { key: named.key.clone(), content, labels };
    api.change_resource(&request, change).await?;
    inspect(api, named).await
}

/// `POST /v1/secrets/{name}/rotate`, `POST /v1/configs/{name}/rotate`
pub(crate) async fn rotate(
    api: Data<Api>,
    named: ObjectRef,
    request: RequestContext,
    bytes: Bytes,
) -> ApiResult<HttpResponse> {
    let ObjectRequest { content, no_roll, .. } = accept(&api, &bytes).await?;
    let change = ResourceChange::RotateObject { key: named.key.clone(), content, roll: !no_roll };
    api.change_resource(&request, change).await?;
    inspect(api, named).await
}

/// `DELETE /v1/secrets/{name}`, `DELETE /v1/configs/{name}`
pub(crate) async fn remove(
    api: Data<Api>,
    ObjectRef { key, force }: ObjectRef,
    request: RequestContext,
) -> ApiResult<HttpResponse> {
    api.require_member()?;
    let name = key.name.clone();
    api.change_resource(&request, ResourceChange::RemoveObject { key, force }).await?;
    Ok(HttpResponse::Ok().json(RemovedView { name }))
}

/// Parses a request, checks the size of its value, and replicates the value to a second node.
async fn accept(api: &Api, bytes: &Bytes) -> ApiResult<ObjectRequest> {
    api.require_member()?;
    let (request, store) = (parse_body::<ObjectRequest>(bytes)?, api.backend.content()?);
    // Read one byte past the limit to detect an oversized value.
    let size = store.read(request.content.clone(), OBJECT_MAX + 1).await?.len();
    if !(1..=OBJECT_MAX).contains(&size) {
        return Err(Fault::new(
            ErrorCode::LimitExceeded,
            "the value must be between 1 byte and 512 KiB",
        )
        .with("limit", OBJECT_MAX)
        .into());
    }
    api.require_majority().await?;
    store.replicate(&request.content).await?;
    Ok(request)
}

fn view(state: &State, object: &Object) -> ObjectView {
    let revisions: BTreeMap<_, _> = state
        .current_users(&object.key)
        .map(|it| (it.spec.name.to_string(), it.number.0))
        .collect();
    ObjectView {
        name: object.key.name.clone(),
        deployment: object.key.deployment.as_ref().map(ToString::to_string),
        version: object.version,
        created_at: object.created_at.to_string(),
        updated_at: object.updated_at.to_string(),
        labels: object.labels.clone(),
        used_by: revisions.keys().cloned().collect(),
        revisions,
    }
}
