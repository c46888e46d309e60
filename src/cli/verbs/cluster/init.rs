//! `jaco cluster init` on this host: creates the cluster, then issues its first token.
//!
//! The token is a call of its own, so that only a user who is shown the token creates one.

use super::Init;
use crate::client::Client;
use crate::output::{eprint_line, show};
use crate::{Failure, Globals, Outcome, host};
use jaco_endpoints::view::{InitRequest, InitView, TokenRequest};
use jaco_endpoints::{GetCa, InitCluster, IssueToken};
use serde::{Deserialize, Serialize};

/// The result of `cluster init`. It has no `Debug`, because it holds the token.
#[derive(Serialize, Deserialize)]
pub(crate) struct Initialized {
    #[serde(flatten)]
    pub(crate) cluster: InitView,
    #[serde(flatten)]
    access: TlsAccess,
}

/// The values that a client needs to use the cluster over TLS.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct TlsAccess {
    #[serde(skip_serializing_if = "Option::is_none")]
    operator_token: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    server: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ca_digest: Option<String>,
}

pub(super) fn run(globals: &Globals, client: &Client, init: Init) -> Outcome {
    if !host::HAS_DAEMON {
        return Err(Failure::needs_linux("jaco cluster init"));
    }
    let cluster = client.call(InitCluster { body: InitRequest { name: init.name } })?;
    let mut access = TlsAccess::default();
    let outcome = access.request(client, !init.no_token);
    let result = Initialized { cluster, access };
    show(globals, &result, || result.text() + &result.next_step());
    // The cluster exists, so the command must not look as if it could be repeated.
    if let (Err(failure), false) = (outcome, init.no_token) {
        let cause = failure.fault().map(|fault| format!(" ({fault})")).unwrap_or_default();
        eprint_line(&format!(
            "Warning: no token was issued{cause}; run: jaco token issue --name NAME"
        ));
    }
    if !init.no_systemd_enable {
        host::enable(globals);
    }
    Ok(())
}

impl TlsAccess {
    fn request(&mut self, client: &Client, with_token: bool) -> Outcome {
        let ca = client.call(GetCa {})?;
        (self.server, self.ca_digest) = (ca.server, Some(ca.ca_digest));
        if with_token {
            let name = "bootstrap".to_owned();
            let scopes = vec!["admin".to_owned()];
            let body = TokenRequest { name, scopes, ..TokenRequest::default() };
            self.operator_token = Some(client.call(IssueToken { body })?.token);
        }
        Ok(())
    }
}

impl Initialized {
    pub(super) fn text(&self) -> String {
        let InitView { cluster_id, name, node, pool, pool_reason } = &self.cluster;
        let reason = pool_reason.iter().map(|why| format!(" ({why})")).collect::<String>();
        let pool = pool.map(|pool| format!("  addresses:  {pool}{reason}\n")).unwrap_or_default();
        let token = self.access.operator_token.as_ref().map(|token| {
            format!("  operator_token: {token}\nSave the token now; it cannot be shown again.\n")
        });
        format!(
            "Cluster initialized.\n  cluster_id: {cluster_id}\n  name:       {name}\n  node:       {node}\n{pool}{}",
            token.unwrap_or_default()
        )
    }

    fn next_step(&self) -> String {
        let TlsAccess { operator_token: Some(_), server, ca_digest: Some(digest) } = &self.access
        else {
            return String::new();
        };
        let Some(server) = server else {
            return "To use the token, set api.listen: this host has no private address.\n".into();
        };
        // A cluster's name is any text, and the line is meant for a shell.
        let name = self.cluster.name.as_str();
        let name = if crate::contexts::check_name(name).is_ok() { name } else { "NAME" };
        format!(
            "On your workstation: jaco context add {name} --server {server} --ca-digest {digest}\n"
        )
    }
}
