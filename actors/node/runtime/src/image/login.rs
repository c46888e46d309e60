//! Requests to registries with credentials.

use super::fault::pull_fault;
use crate::engine::Engine;
use bollard::auth::DockerCredentials;
use jaco_model::image::server_address;
use jaco_model::view::Login;
use jaco_runtime_core::{PullFault, PullReason};

impl Engine {
    /// Tries a credential as `docker login` does. The engine stores nothing.
    pub async fn verify_login(&self, login: &Login) -> Result<(), PullFault> {
        let body = serde_json::to_vec(&credentials(login)).unwrap_or_default();
        self.post("/auth", body.into()).await.map_err(|error| pull_fault(&error))
    }
}

/// Tries each login, then anonymous access. Returns the response and the login that worked.
pub(super) async fn with_logins<T, F: Future<Output = Result<T, PullFault>>>(
    logins: &[Login],
    request: impl Fn(Option<DockerCredentials>) -> F,
) -> Result<(T, Option<Login>), PullFault> {
    let mut untried = logins.iter();
    let mut missing = None;
    loop {
        let login = untried.next();
        let fault = match request(login.map(credentials)).await {
            Ok(response) => return Ok((response, login.cloned())),
            Err(fault) => fault,
        };
        match (fault.reason, login) {
            (PullReason::Auth, Some(_)) => {}
            // Some registries hide an image from a user who may not read it.
            (PullReason::NotFound, Some(_)) => missing = Some(fault),
            (PullReason::Auth, None) => {
                return Err(missing.unwrap_or_else(|| auth_error(logins, fault)));
            }
            _ => return Err(fault),
        }
    }
}

fn auth_error(logins: &[Login], anonymous: PullFault) -> PullFault {
    let users: Vec<_> =
        logins.iter().map(|login| format!("{} for {}", login.username, login.registry)).collect();
    if users.is_empty() {
        return anonymous;
    }
    let users = users.join(" and ");
    PullFault::new(
        PullReason::Auth,
        format!(
            "the registry refused user {users}: the password is wrong or gives no access to this repository"
        ),
    )
}

fn credentials(login: &Login) -> DockerCredentials {
    let secret = Some(login.secret.reveal().to_owned());
    let server = DockerCredentials {
        serveraddress: Some(server_address(&login.registry).to_owned()),
        ..DockerCredentials::default()
    };
    match login.username.as_str() {
        Login::TOKEN_USER => DockerCredentials { identitytoken: secret, ..server },
        name => DockerCredentials { username: Some(name.to_owned()), password: secret, ..server },
    }
}
