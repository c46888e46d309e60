//! `jaco cluster init` on this host: creates the cluster, then issues its first token.
//!
//! The token is a call of its own, so that only a user who is shown the token creates one.

use super::Init;
use crate::connect::client::Client;
use crate::output::{eprint_line, paragraphs, show};
use crate::{Failure, Globals, Outcome, host};
use jaco_endpoints::view::{InitRequest, InitView, TokenRequest};
use jaco_endpoints::{GetCa, InitCluster, IssueToken};
use serde::{Deserialize, Serialize};

/// The name of the admin token that a new cluster issues.
const FIRST_TOKEN: &str = "bootstrap";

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
    if !host::has_daemon() {
        return Err(Failure::needs_linux("jaco cluster init"));
    }
    let cluster = client.call(InitCluster { body: InitRequest { name: init.name } })?;
    let mut access = TlsAccess::default();
    let outcome = access.request(client, !init.no_token);
    let result = Initialized { cluster, access };
    if !init.no_systemd_enable {
        host::current().enable(globals);
    }
    show(globals, &result, || result.text(globals));
    // The cluster exists, so the command must not look as if it could be repeated.
    if let (Err(failure), false) = (outcome, init.no_token) {
        let cause = failure.fault().map(|fault| format!(" ({fault})")).unwrap_or_default();
        eprint_line(&format!(
            "Warning: no token was issued{cause}; run: jaco token issue --name NAME"
        ));
    }
    Ok(())
}

impl TlsAccess {
    fn request(&mut self, client: &Client, with_token: bool) -> Outcome {
        let ca = client.call(GetCa {})?;
        (self.server, self.ca_digest) = (ca.server, Some(ca.ca_digest));
        if with_token {
            let name = FIRST_TOKEN.to_owned();
            let scopes = vec!["admin".to_owned()];
            let body = TokenRequest { name, scopes, ..TokenRequest::default() };
            self.operator_token = Some(client.call(IssueToken { body })?.token);
        }
        Ok(())
    }
}

/// The steps that follow the creation of a cluster.
pub(super) const NEXT_STEPS: &str = "
Next, deploy a project from its directory with: jaco apply
Or add another node with: jaco node add ssh://HOST
";

impl Initialized {
    fn text(&self, globals: &Globals) -> String {
        let InitView { name, node, .. } = &self.cluster;
        format!(
            "{}{node} is now a member of cluster {name}.\n{}{NEXT_STEPS}{}",
            self.facts(globals),
            self.token(globals.width()),
            self.workstation_step()
        )
    }

    /// Returns the cluster's id and addresses with `-v`. Addresses other than the default are
    /// always shown, with the reason.
    pub(super) fn facts(&self, globals: &Globals) -> String {
        let InitView { cluster_id, pool, pool_reason, .. } = &self.cluster;
        let mut text = String::new();
        if globals.verbose {
            text += &format!("Cluster id: {cluster_id}\n");
        }
        if let Some(pool) = pool
            && (globals.verbose || pool_reason.is_some())
        {
            let reason = pool_reason.as_ref().map(|why| format!(" ({why})")).unwrap_or_default();
            text += &format!("Container addresses: {pool}{reason}\n");
        }
        paragraphs(globals, &text)
    }

    /// Returns the first token, set apart and on a line of its own, so that it can be copied. A pipe,
    /// which has no `width`, gets it behind the label that scripts look for.
    pub(super) fn token(&self, width: Option<usize>) -> String {
        let Some(token) = &self.access.operator_token else { return String::new() };
        let label = if width.is_some() { "" } else { "operator_token: " };
        format!(
            "\nSave the admin token \"{FIRST_TOKEN}\" now, because it cannot be shown again:\n  \
             {label}{token}\n"
        )
    }

    fn workstation_step(&self) -> String {
        let TlsAccess { operator_token: Some(_), server, ca_digest: Some(digest) } = &self.access
        else {
            return String::new();
        };
        let Some(server) = server else {
            return "To use the token, set api.listen: this host has no private address.\n".into();
        };
        // A cluster's name is any text, and the line is meant for a shell.
        let name = self.cluster.name.as_str();
        let name = if crate::connect::contexts::check_name(name).is_ok() { name } else { "NAME" };
        format!(
            "To use the token on your workstation, run there:\n  \
             jaco context add {name} --server {server} --ca-digest {digest}\n"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_token_stands_between_the_result_and_the_next_steps() {
        let document = serde_json::json!({
            "cluster_id": "0123", "name": "home", "node": "a", "operator_token": "JACOT-1",
        });
        let result: Initialized = serde_json::from_value(document).unwrap();
        let wanted = "\
a is now a member of cluster home.

Save the admin token \"bootstrap\" now, because it cannot be shown again:
  operator_token: JACOT-1

Next, deploy a project from its directory with: jaco apply
Or add another node with: jaco node add ssh://HOST
";
        let mut globals = Globals::plain();
        assert_eq!(result.text(&globals), wanted);
        globals.verbose = true;
        assert_eq!(result.text(&globals), format!("Cluster id: 0123\n{wanted}"));
        assert!(result.token(Some(80)).ends_with(":\n  JACOT-1\n"));
    }
}
