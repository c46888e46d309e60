//! `jaco token`: issues, lists and revokes the tokens of the API.

use crate::connect::client::Client;
use crate::output::{Table, notice, short_time, show};
use crate::time::parse_duration_flag;
use crate::{Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{RevokedTokenView, TokenRequest};
use jaco_endpoints::{IssueToken, ListDeployments, ListTokens, RevokeQuery, RevokeToken};

/// give pipelines and people access with tokens
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "token")]
pub(crate) struct Token {
    #[argh(subcommand)]
    verb: Verb,
}

#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand)]
enum Verb {
    Issue(Issue),
    List(List),
    Ls(Ls),
    Revoke(Revoke),
}

/// create a token
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "issue")]
struct Issue {
    /// a name for the token, which the audit log shows
    #[argh(option, arg_name = "NAME")]
    name: String,
    /// what the token may do: read, deploy:NAME for one deployment, deploy, or admin; may be
    /// repeated (default: admin)
    #[argh(option, arg_name = "SCOPE")]
    scope: Vec<String>,
    /// let the token deploy services with access to the host, such as privileged ones
    #[argh(switch)]
    allow_privileged: bool,
    /// let the token expire after this time, such as 12h or 90d (default: unlimited)
    #[argh(option, arg_name = "DURATION")]
    expires: Option<String>,
}

/// list the tokens
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "list")]
struct List {}

/// alias of list
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "ls")]
struct Ls {}

/// revoke a token
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "revoke")]
struct Revoke {
    /// the name of the token
    #[argh(positional, arg_name = "NAME")]
    name: String,
    /// also revoke the tokens and join tokens that were created with it, and those created with
    /// them
    #[argh(switch)]
    issued: bool,
}

pub(crate) fn run(globals: &Globals, client: &Client, token: Token) -> Outcome {
    match token.verb {
        Verb::Issue(verb) => issue(globals, client, verb),
        Verb::List(List {}) | Verb::Ls(Ls {}) => list(globals, client),
        Verb::Revoke(Revoke { name, issued }) => {
            let view = client.call(RevokeToken { name, query: RevokeQuery { issued } })?;
            show(globals, &view, || revoked(&view));
            Ok(())
        }
    }
}

fn issue(globals: &Globals, client: &Client, verb: Issue) -> Outcome {
    let ttl = verb.expires.map(|text| parse_duration_flag("--expires", &text)).transpose()?;
    let has_default_scope = verb.scope.is_empty();
    let body = TokenRequest {
        name: verb.name,
        scopes: if has_default_scope { vec!["admin".to_owned()] } else { verb.scope },
        allows_privileged: verb.allow_privileged,
        ttl_ms: ttl.map(|ttl| ttl.0),
    };
    let scopes = body.scopes.clone();
    let view = client.call(IssueToken { body })?;
    show(globals, &view, || {
        format!("Token for {} (save this; not recoverable): {}\n", view.identity, view.token)
    });
    if has_default_scope {
        let advice = "This token has the scope admin, which equals root on every node. \
                      A pipeline needs only --scope deploy:NAME.";
        notice(globals, advice);
    }
    note_unknown_deployments(globals, client, &scopes);
    Ok(())
}

/// Points out each scope for a deployment that does not exist, since its name may be a typo.
fn note_unknown_deployments(globals: &Globals, client: &Client, scopes: &[String]) {
    let names = named_deployments(scopes);
    if names.is_empty() {
        return;
    }
    let Ok(deployments) = client.call_once(ListDeployments {}) else { return };
    for name in names {
        if !deployments.iter().any(|deployment| deployment.name == name) {
            let advice =
                format!("No deployment is named {name} yet. If that is a typo, revoke the token.");
            notice(globals, &advice);
        }
    }
}

/// Returns the deployments that scopes name in full, without a wildcard.
fn named_deployments(scopes: &[String]) -> Vec<&str> {
    let parts = scopes.iter().filter_map(|scope| scope.split_once(':'));
    parts.map(|(_, name)| name).filter(|name| !name.contains('*')).collect()
}

fn list(globals: &Globals, client: &Client) -> Outcome {
    let tokens = client.call(ListTokens {})?;
    let day = |at: &String| at.split('T').next().unwrap_or_default().to_owned();
    let table = Table::of(&tokens)
        .column("IDENTITY", |token| &token.identity)
        .column("ISSUED", |token| short_time(globals, &token.issued_at))
        .optional("REVOKED", |token| Some(short_time(globals, token.revoked_at.as_ref()?)))
        .column("SCOPES", |token| token.scopes.join(","))
        .column("PRIVILEGED", |token| if token.allows_privileged { "yes" } else { "no" })
        .optional("EXPIRES", |token| Some(short_time(globals, token.expires_at.as_ref()?)))
        .column("LAST_USED", |token| token.last_used_at.as_ref().map_or("-".to_owned(), day))
        .column("ISSUED_BY", |token| &token.issued_by)
        .rename("IDENTITY", "NAME")
        .spare(&["ISSUED", "ISSUED_BY"])
        .whole("SCOPES");
    show(globals, &tokens, || table.fit(globals.width()));
    Ok(())
}

/// Returns the advice for whatever has the cluster's state, which keys the dashboard's cookies.
pub(crate) fn advice_on_tokens(holder: &str) -> String {
    format!(
        "{holder} would let somebody read the dashboard and pose as the cluster. That matters only if \
         it may be in the wrong hands. In that case, run `jaco cluster rekey`."
    )
}

fn revoked(view: &RevokedTokenView) -> String {
    let mut issued = view.issued_tokens.clone();
    match view.issued_join_tokens {
        0 => {}
        1 => issued.push("1 join token".to_owned()),
        count => issued.push(format!("{count} join tokens")),
    }
    let name = &view.identity;
    let list = issued.join(", ");
    let rest = if issued.is_empty() {
        String::new()
    } else if view.issued_revoked {
        format!("Revoked what it issued: {list}\n")
    } else {
        format!(
            "Issued by it and still valid: {list}\n\
             Revoke them with: jaco token revoke {name} --issued\n"
        )
    };
    format!("Revoked token for {name}\n{rest}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_scope_with_a_whole_name_names_a_deployment() {
        let scopes = ["admin", "deploy:shop", "deploy:shop-*", "read:blog"].map(str::to_owned);
        assert_eq!(named_deployments(&scopes), ["shop", "blog"]);
    }
}
