//! The caller of a request: a local user, the holder of a token, or nobody known.

use actix_web::HttpRequest;
use jaco_api_core::Requester;
use jaco_endpoints::client_user;
use jaco_model::access::{Rights, TokenScope};
use jaco_model::entity::Token;
use jaco_model::{Fault, Identity, TokenId};
use std::any::Any;

/// The caller of a request, and its rights.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    /// The user id from the socket's peer credentials, with the name if `/etc/passwd` has one:
    /// `1000 (anna)`. The name that a client states follows it.
    pub os_user: Option<String>,
    pub token: Option<TokenId>,
    /// The name in the audit log.
    pub identity: Identity,
    pub rights: Rights,
}

impl Caller {
    /// Returns a caller on the unix socket.
    pub(crate) fn local() -> Caller {
        Caller { os_user: None, token: None, identity: "local".into(), rights: Rights::local() }
    }

    /// Reads the peer's credentials when a connection to the unix socket opens.
    pub(crate) fn of_connection(connection: &dyn Any) -> Caller {
        let stream = connection.downcast_ref::<actix_web::rt::net::UnixStream>();
        let uid = stream.and_then(|s| s.peer_cred().ok()).map(|cred| cred.uid());
        Caller { os_user: uid.map(describe_user), ..Caller::local() }
    }

    /// Adds the person whom the client names to the account of a caller on the unix socket.
    pub(crate) fn with_client_user(self, http: &HttpRequest) -> Caller {
        let name = http.headers().get(client_user::HEADER).and_then(|name| name.to_str().ok());
        let (Some(account), Some(name)) = (&self.os_user, name) else { return self };
        Caller { os_user: Some(client_user::record(account, name)), ..self }
    }

    pub(crate) fn of_token(token: &Token) -> Caller {
        Caller {
            os_user: None,
            token: Some(token.id()),
            identity: token.identity.clone(),
            rights: token.rights.clone(),
        }
    }

    /// Returns a caller without a token on a TCP port, which grants these scopes to all.
    pub(crate) fn anonymous(scopes: &[TokenScope]) -> Caller {
        let rights = Rights { scopes: scopes.iter().cloned().collect(), privileged: false };
        Caller { os_user: None, token: None, identity: "anonymous".into(), rights }
    }

    /// Returns true for a caller on the unix socket.
    pub(crate) fn is_local(&self) -> bool {
        self.token.is_none() && self.rights.is_admin()
    }

    pub(crate) fn requester(&self) -> Requester {
        let Caller { identity, token, rights, .. } = self.clone();
        Requester { identity, token, rights }
    }

    /// Fails unless the caller's scopes allow everything that `scope` does.
    pub(crate) fn require(&self, scope: &TokenScope) -> Result<(), Fault> {
        jaco_state::require_scope(&self.rights, &self.identity, scope)
    }
}

fn describe_user(uid: u32) -> String {
    let name = std::fs::read_to_string("/etc/passwd").ok().and_then(|file| name_of(&file, uid));
    name.map_or_else(|| uid.to_string(), |name| format!("{uid} ({name})"))
}

/// The name of a user id in the text of a passwd file.
fn name_of(passwd: &str, uid: u32) -> Option<String> {
    passwd.lines().find_map(|line| {
        let mut fields = line.split(':');
        let name = fields.next()?;
        let id = fields.nth(1)?;
        (id.parse() == Ok(uid)).then(|| name.to_owned())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_id_finds_its_name() {
        let passwd = "root:x:0:0:root:/root:/bin/sh\nanna:x:1000:1000::/home/anna:/bin/sh\n";
        assert_eq!(name_of(passwd, 1000).as_deref(), Some("anna"));
        assert_eq!(name_of(passwd, 7), None);
    }

    #[test]
    fn only_an_account_on_the_socket_gets_the_name_from_the_client() {
        let request = actix_web::test::TestRequest::default();
        let http = request.insert_header((client_user::HEADER, "anna@laptop")).to_http_request();
        let root = Caller { os_user: Some("0 (root)".to_owned()), ..Caller::local() };
        assert_eq!(root.with_client_user(&http).os_user.unwrap(), "0 (root) for anna@laptop");
        assert_eq!(Caller::anonymous(&[]).with_client_user(&http).os_user, None);
    }
}
