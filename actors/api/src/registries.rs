//! Handlers for `/v1/registries`: credentials for image registries.

use crate::context::Api;
use crate::request::{RequestContext, parse_body};
use crate::response::ApiResult;
use actix_web::HttpResponse;
use actix_web::web::{Bytes, Data, Query};
use jaco_model::command::ResourceChange;
use jaco_model::entity::{Credential, CredentialKey};
use jaco_model::image::{is_under, registry_key};
use jaco_model::view::{CredentialView, Login, RemovedView};
use jaco_model::{ErrorCode, Fault};
use serde::Deserialize;

/// Maximum size of a credential in bytes. The engine receives it in an HTTP header.
const LOGIN_MAX: usize = 64 << 10;

/// Query of `POST /v1/registries`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct LoginQuery {
    #[serde(default)]
    no_verify: bool,
}

/// `GET /v1/registries`
pub(crate) async fn list(api: Data<Api>) -> ApiResult<HttpResponse> {
    Ok(HttpResponse::Ok()
        .json(api.state()?.credentials.values().map(|it| view(it)).collect::<Vec<_>>()))
}

/// `POST /v1/registries`
pub(crate) async fn login(
    api: Data<Api>,
    query: Query<LoginQuery>,
    request: RequestContext,
    bytes: Bytes,
) -> ApiResult<HttpResponse> {
    api.require_member()?;
    let (mut login, images) = (parse_body::<Login>(&bytes)?, &api.images);
    login.registry = registry_key(&login.registry);
    let invalid = |message| Err(Fault::new(ErrorCode::ValidationFailed, message).into());
    // The error does not quote the address, which may start with `user:password@`.
    if !is_under(&format!("{}/image", login.registry), &login.registry) {
        return invalid("a registry is host[:port][/namespace], such as docker.io or ghcr.io/team");
    }
    if login.username.is_empty() || login.secret.reveal().is_empty() || bytes.len() > LOGIN_MAX {
        return invalid("a credential needs a user and a password, together at most 64 KiB");
    }
    // A digest of the password would confirm a guess.
    let request = request.with_body(&(&login.registry, &login.username));
    let prepare = async {
        if !query.no_verify {
            images.verify(&login).await.map_err(|fault| {
                fault.with("hint", "nothing was stored; --no-verify stores it without checking it")
            })?;
        }
        let credential = Credential { updated_at: api.now(), ..images.seal(&login, None).await? };
        let view = view(&credential);
        Ok((ResourceChange::StoreCredential(credential).into(), view))
    };
    let (_, view) = api.write(&request, prepare).await?;
    Ok(HttpResponse::Ok().json(view))
}

/// `POST /v1/registries/logout`
pub(crate) async fn logout(
    api: Data<Api>,
    request: RequestContext,
    bytes: Bytes,
) -> ApiResult<HttpResponse> {
    api.require_member()?;
    let key: CredentialKey = parse_body(&bytes)?;
    let name = registry_key(&key.registry);
    let change = ResourceChange::RemoveCredential(CredentialKey { registry: name.clone(), ..key });
    api.write(&request.with_body(&change), async { Ok((change.into(), ())) }).await?;
    Ok(HttpResponse::Ok().json(RemovedView { name }))
}

fn view(credential: &Credential) -> CredentialView {
    CredentialView {
        registry: credential.key.registry.clone(),
        username: credential.username.clone(),
        deployment: credential.key.deployment.as_ref().map(ToString::to_string),
        updated_at: credential.updated_at.to_string(),
    }
}
