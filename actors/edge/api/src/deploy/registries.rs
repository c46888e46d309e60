//! Handlers for `/v1/registries`: credentials for image registries.

use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::ApiResult;
use jaco_endpoints::view::{CredentialView, RemovedView};
use jaco_endpoints::{Body, ListCredentials, RemoveCredential, StoreCredential};
use jaco_model::command::ResourceChange;
use jaco_model::entity::{Credential, CredentialKey};
use jaco_model::image::{is_under, registry_key};
use jaco_model::{ErrorCode, Fault};
use std::sync::Arc;

/// Maximum size of a credential in bytes. The engine receives it in an HTTP header.
const LOGIN_MAX: usize = 64 << 10;

impl Handle for ListCredentials {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<Vec<CredentialView>> {
        Ok(api.state()?.credentials.values().map(|credential| view(credential)).collect())
    }
}

impl Handle for StoreCredential {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<CredentialView> {
        api.require_member()?;
        let mut login = self.body;
        let images = &api.images;
        login.registry = registry_key(&login.registry);
        let invalid = |message| Err(Fault::new(ErrorCode::ValidationFailed, message).into());
        // The error does not quote the address, which may start with `user:password@`.
        if !is_under(&format!("{}/image", login.registry), &login.registry) {
            return invalid(
                "a registry is host[:port][/namespace], such as docker.io or ghcr.io/team",
            );
        }
        let size = login.encode().len();
        if login.username.is_empty() || login.secret.reveal().is_empty() || size > LOGIN_MAX {
            return invalid("a credential needs a user and a password, together at most 64 KiB");
        }
        // A digest of the password would confirm a guess.
        let request = request.with_body(&(&login.registry, &login.username));
        let prepare = async {
            if !self.query.no_verify {
                images.verify(&login).await.map_err(|fault| {
                    fault.with(
                        "hint",
                        "nothing was stored; --no-verify stores it without checking it",
                    )
                })?;
            }
            let credential =
                Credential { updated_at: api.now(), ..images.seal(&login, None).await? };
            let view = view(&credential);
            Ok((ResourceChange::StoreCredential(credential).into(), view))
        };
        let (_, mut view) = api.write(&request, prepare).await?;
        // The state machine stamps the credential with the time of the command, which is later.
        if let Some(applied) = api.state()?.requests.get(&request.id) {
            view.updated_at = applied.at.to_string();
        }
        Ok(view)
    }
}

impl Handle for RemoveCredential {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<RemovedView> {
        let name = registry_key(&self.body.registry);
        let change =
            ResourceChange::RemoveCredential(CredentialKey { registry: name.clone(), ..self.body });
        api.write(&request.with_body(&change), async { Ok((change.into(), ())) }).await?;
        Ok(RemovedView { name })
    }
}

fn view(credential: &Credential) -> CredentialView {
    CredentialView {
        registry: credential.key.registry.clone(),
        username: credential.username.clone(),
        deployment: credential.key.deployment.as_ref().map(ToString::to_string),
        updated_at: credential.updated_at.to_string(),
    }
}
