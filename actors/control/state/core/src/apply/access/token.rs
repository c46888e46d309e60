//! Tokens: the check of a command's token, and their issue, use and revocation.

use crate::State;
use crate::apply::Tx;
use crate::apply::cluster::membership::check_secret_hash;
use crate::apply::cluster::node::invalid;
use jaco_model::command::{NewToken, Reply};
use jaco_model::entity::{AuditType, JoinToken, Token};
use jaco_model::{ErrorCode, Fault, Identity, Millis, TokenId, WallMs};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Maximum number of live tokens, so that a runaway script cannot fill the state.
const LIVE_MAX: usize = 1_000;
/// Number of revoked and expired tokens that are kept for `token list` and for clear errors.
const ENDED_KEPT: usize = 200;
const SCOPES_MAX: usize = 64;
const TTL_MAX: Millis = Millis::secs(100 * 365 * 86_400);
/// The identities that do not belong to a token.
const RESERVED_NAMES: [&str; 3] = ["anonymous", "local", "system"];

/// Fails unless the command's token, if it has one, is live. Sets the rights of the command.
pub(in crate::apply) fn authenticate(tx: &mut Tx<'_>) -> Result<(), Fault> {
    let Some(id) = tx.token else { return Ok(()) };
    let token = tx.state.tokens.get(id).filter(|token| token.identity == *tx.identity);
    let token = token.ok_or_else(Token::unknown)?;
    token.check_live(tx.now)?;
    tx.rights = token.rights.clone();
    Ok(())
}

pub(in crate::apply) fn record_use(tx: &mut Tx<'_>) -> Reply {
    let token = tx.token().and_then(|id| tx.state.tokens.get(id)).cloned();
    if let Some(token) = token.filter(|token| !token.is_use_recorded(tx.now)) {
        tx.state.put(Token { last_used_at: Some(tx.now), ..Token::clone(&token) });
    }
    Reply::Done
}

pub(in crate::apply) fn issue(tx: &mut Tx<'_>, new: &NewToken) -> Result<Reply, Fault> {
    check_fields(new)?;
    let live = || tx.state.tokens.values().filter(|token| token.is_live(tx.now));
    let is_taken = live().any(|token| token.identity == new.name);
    if is_taken || tx.state.tokens.contains_key(&Token::id_of(&new.secret_hash)) {
        let message = format!("a token named \"{}\" exists already", new.name);
        return Err(Fault::new(ErrorCode::AlreadyExists, message).with("kind", "token").with(
            "hint",
            format!("choose another name, or run `jaco token revoke {}`", new.name),
        ));
    }
    if live().count() >= LIVE_MAX {
        let message = "there are too many tokens; revoke some first";
        return Err(Fault::new(ErrorCode::LimitExceeded, message).with("limit", LIVE_MAX));
    }
    let expires_at = new.ttl.map(|ttl| WallMs(tx.now.0.saturating_add(ttl.0)));
    tx.state.put(Token {
        secret_hash: new.secret_hash.clone(),
        identity: new.name.clone(),
        rights: new.rights.clone(),
        issued_at: tx.now,
        expires_at,
        revoked_at: None,
        issuer: tx.identity.clone(),
        parent: tx.token().cloned(),
        last_used_at: None,
    });
    let mut facts = vec![
        ("kind", "operator".to_owned()),
        ("name", new.name.to_string()),
        ("scopes", new.rights.scope_names().join(",")),
        ("allows_privileged", new.rights.privileged.to_string()),
    ];
    facts.extend(expires_at.map(|at| ("expires_at", at.to_string())));
    tx.audit(AuditType::TokenIssue, &facts);
    prune(tx);
    Ok(Reply::TokenIssued { expires_at })
}

fn check_fields(new: &NewToken) -> Result<(), Fault> {
    let name = new.name.as_str();
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._@-".contains(&byte);
    if !(1..=64).contains(&name.len()) || !name.bytes().all(is_legal) {
        let message = "the name of a token has 1 to 64 letters, digits or characters of ._@-";
        return Err(invalid(message, "name", "format"));
    }
    if RESERVED_NAMES.iter().any(|reserved| name.eq_ignore_ascii_case(reserved)) {
        let message = format!("the name \"{name}\" is reserved for callers without a token");
        return Err(invalid(message, "name", "reserved"));
    }
    if !(1..=SCOPES_MAX).contains(&new.rights.scopes.len()) {
        return Err(invalid(format!("a token has 1 to {SCOPES_MAX} scopes"), "scopes", "range"));
    }
    if new.ttl.is_some_and(|ttl| ttl.0 == 0 || ttl > TTL_MAX) {
        let message = "the lifetime of a token must be above 0 and at most 100 years";
        return Err(invalid(message, "ttl", "range"));
    }
    check_secret_hash(&new.secret_hash)
}

/// Revokes the token with this name. An ended token is accepted, so that the tokens that it issued
/// can still be listed and revoked.
pub(in crate::apply) fn revoke(
    tx: &mut Tx<'_>,
    name: &Identity,
    with_issued: bool,
) -> Result<Reply, Fault> {
    let now = tx.now;
    let named = tx.state.tokens.values().filter(|token| token.identity == *name);
    let Some(target) = named.max_by_key(|token| (token.is_live(now), token.issued_at)).cloned()
    else {
        let message = format!("there is no token named \"{name}\"");
        let fault = Fault::new(ErrorCode::NotFound, message).with("kind", "token");
        let names = tx.state.tokens.values().map(|token| token.identity.as_str());
        return Err(fault.with_name(name).suggesting(name.as_str(), names));
    };
    let family = with_descendants(tx.state, target.id());
    let is_in_family = |id: &Option<TokenId>| id.as_ref().is_some_and(|id| family.contains(id));
    let tokens =
        tx.state.tokens.values().filter(|token| token.is_live(now) && is_in_family(&token.parent));
    let mut tokens: Vec<Arc<Token>> = tokens.cloned().collect();
    tokens.sort_by(|a, b| a.identity.cmp(&b.identity));
    let is_open = |join: &JoinToken| join.used.is_none() && join.expires_at >= now;
    let joins =
        tx.state.join_tokens.values().filter(|join| is_open(join) && is_in_family(&join.parent));
    let joins: Vec<String> = joins.map(|token| token.secret_hash.clone()).collect();

    let mut revoked = Vec::from_iter(target.is_live(now).then_some(&target));
    if with_issued {
        revoked.extend(&tokens);
    }
    check_an_admin_remains(tx, &revoked)?;
    for token in revoked {
        tx.state.put(Token { revoked_at: Some(now), ..Token::clone(token) });
        let facts = [("kind", "operator".to_owned()), ("name", token.identity.to_string())];
        tx.audit(AuditType::TokenRevoke, &facts);
    }
    if with_issued {
        for hash in &joins {
            tx.state.take::<JoinToken>(hash);
            tx.audit(AuditType::TokenRevoke, &[("kind", "join".to_owned())]);
        }
    }
    prune(tx);
    Ok(Reply::TokenRevoked {
        tokens: tokens.iter().map(|token| token.identity.clone()).collect(),
        join_tokens: u32::try_from(joins.len()).unwrap_or(u32::MAX),
    })
}

/// Returns `root` and the tokens that it issued, directly or through others.
fn with_descendants(state: &State, root: TokenId) -> BTreeSet<TokenId> {
    let mut found = BTreeSet::new();
    let mut open = vec![root];
    while let Some(parent) = open.pop() {
        let children =
            state.tokens.iter().filter(|(_, token)| token.parent.as_ref() == Some(&parent));
        open.extend(children.map(|(id, _)| id).filter(|id| !found.contains(*id)).cloned());
        found.insert(parent);
    }
    found
}

/// Keeps a caller with a token from locking out all callers that have no access to a node.
fn check_an_admin_remains(tx: &Tx<'_>, revoked: &[&Arc<Token>]) -> Result<(), Fault> {
    let is_admin = |token: &&Arc<Token>| token.rights.is_admin() && token.is_live(tx.now);
    let lost = revoked.iter().copied().filter(is_admin).count();
    if tx.token().is_none() || lost == 0 || lost < tx.state.tokens.values().filter(is_admin).count()
    {
        return Ok(());
    }
    let message = "the last admin token can be revoked only on a node or over SSH";
    Err(Fault::new(ErrorCode::Forbidden, message).with("hint", "issue another admin token first"))
}

/// Removes the ended tokens beyond [`ENDED_KEPT`], oldest first. The tokens that they issued pass to
/// their parents, so that `--issued` still finds them.
pub(in crate::apply) fn prune(tx: &mut Tx<'_>) {
    let ended = tx
        .state
        .tokens
        .iter()
        .filter_map(|(id, token)| Some((token.ended_at(tx.now)?, id.clone())));
    let ended: BTreeSet<(WallMs, TokenId)> = ended.collect();
    for (_, id) in ended.into_iter().rev().skip(ENDED_KEPT) {
        let Some(removed) = tx.state.take::<Token>(&id) else { continue };
        let id = Some(id);
        for child in tx.state.tokens.clone().values().filter(|child| child.parent == id) {
            tx.state.put(Token { parent: removed.parent.clone(), ..Token::clone(child) });
        }
        for child in tx.state.join_tokens.clone().values().filter(|child| child.parent == id) {
            tx.state.put(JoinToken { parent: removed.parent.clone(), ..JoinToken::clone(child) });
        }
    }
}
