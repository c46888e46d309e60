//! Handlers for `/v1/tokens`, the caller's identity and the cluster CA.

use crate::access::authenticate::secret_hash;
use crate::server::backend::Membership;
use crate::server::context::{Api, Handle};
use crate::server::request::{RequestContext, random_id};
use crate::server::response::{ApiResult, rfc3339, unexpected_reply};
use jaco_endpoints::view::{CaView, IssuedTokenView, RevokedTokenView, TokenView, WhoamiView};
use jaco_endpoints::{BearerToken, GetCa, IssueToken, ListTokens, RevokeToken, Whoami};
use jaco_model::access::Rights;
use jaco_model::command::{Command, NewToken, Reply};
use jaco_model::entity::Token;
use jaco_model::{ErrorCode, Fault, Identity, Millis, RequestId, WallMs};
use jaco_state::State;
use sha2::{Digest, Sha256};
use std::sync::Arc;

impl Handle for IssueToken {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<IssuedTokenView> {
        let body = self.body;
        let scopes = body.scopes.iter().map(|scope| scope.parse()).collect::<Result<_, _>>()?;
        let rights = Rights { scopes, privileged: body.allows_privileged };
        Root::of(&*api.state()?)?;
        // A retry derives the same secret from the client's key and the salt in the receipt. The key
        // itself is stored only as a hash, so neither the log nor the state yields the secret.
        let key = request.id;
        let request = request.with_hashed_id("issue token").with_body(&body);
        let prepare = async {
            let salt = random_id()?;
            let token = NewToken {
                name: Identity::new(&body.name),
                secret_hash: secret_hash(&derive_secret(key, salt)),
                rights: rights.clone(),
                ttl: body.ttl_ms.map(Millis),
            };
            Ok((Command::IssueToken(Box::new(token)), salt))
        };
        let (Reply::TokenIssued { expires_at }, salt) = api.write(&request, prepare).await? else {
            return Err(unexpected_reply());
        };
        // Before the write, this node may not have applied a rekey yet.
        let ca_digest = Some(Root::of(&*api.state()?)?.digest);
        Ok(IssuedTokenView {
            identity: body.name,
            token: BearerToken { ca_digest, secret: derive_secret(key, salt) }.reveal(),
            scopes: rights.scope_names(),
            allows_privileged: rights.privileged,
            expires_at: expires_at.map(rfc3339),
        })
    }
}

fn derive_secret(key: RequestId, salt: RequestId) -> [u8; 32] {
    blake3::derive_key("jaco token 1", [key.0.to_be_bytes(), salt.0.to_be_bytes()].as_flattened())
}

impl Handle for ListTokens {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<Vec<TokenView>> {
        let mut rows: Vec<_> = api.state()?.tokens.values().map(|token| row(token)).collect();
        rows.sort_by(|a, b| (&a.identity, &a.issued_at).cmp(&(&b.identity, &b.issued_at)));
        Ok(rows)
    }
}

fn row(token: &Token) -> TokenView {
    TokenView {
        identity: token.identity.to_string(),
        issued_at: rfc3339(token.issued_at),
        revoked_at: token.revoked_at.map(rfc3339),
        scopes: token.rights.scope_names(),
        allows_privileged: token.rights.privileged,
        expires_at: token.expires_at.map(rfc3339),
        last_used_at: token.last_used_at.map(rfc3339),
        issued_by: token.issuer.to_string(),
    }
}

impl Handle for RevokeToken {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<RevokedTokenView> {
        let issued = self.query.issued;
        let command = Command::RevokeToken { name: Identity::new(&self.name), issued };
        let (reply, ()) = api.write(&request, async { Ok((command, ())) }).await?;
        let Reply::TokenRevoked { tokens, join_tokens } = reply else {
            return Err(unexpected_reply());
        };
        Ok(RevokedTokenView {
            identity: self.name,
            revoked: true,
            issued_tokens: tokens.iter().map(Identity::to_string).collect(),
            issued_join_tokens: join_tokens,
            issued_revoked: issued,
        })
    }
}

impl Handle for Whoami {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<WhoamiView> {
        let caller = request.caller;
        let state = api.states.unfiltered();
        let expires_at = caller.token.and_then(|id| state.tokens.get(&id)?.expires_at);
        Ok(WhoamiView {
            identity: caller.identity.to_string(),
            os_user: caller.os_user,
            scopes: caller.rights.scope_names(),
            allows_privileged: caller.rights.privileged,
            expires_at: expires_at.map(rfc3339),
        })
    }
}

impl Handle for GetCa {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<CaView> {
        api.require_member()?;
        let state = api.states.unfiltered();
        let root = Root::of(&state)?;
        let advertised = match &*api.membership.borrow() {
            Membership::Member { node, .. } => {
                state.nodes.get(node).map(|node| &node.facts.api_address)
            }
            _ => None,
        };
        let advertised = advertised.filter(|address| !address.is_empty()).cloned();
        Ok(CaView {
            ca_digest: root.digest_text(),
            expires_at: rfc3339(root.expires_at),
            ca_pem: root.pem,
            rekeyed_at: state.last_rekey().map(|rekey| rfc3339(rekey.at)),
            server: api.config.public_api.clone().or(advertised),
        })
    }
}

/// The root certificate of the cluster.
pub(crate) struct Root {
    pem: String,
    /// SHA-256 of its SubjectPublicKeyInfo.
    digest: [u8; 32],
    expires_at: WallMs,
}

impl Root {
    pub(crate) fn digest_text(&self) -> String {
        format!("sha256:{}", hex::encode(self.digest))
    }

    pub(crate) fn of(state: &State) -> Result<Root, Fault> {
        let trust = state.cluster.as_ref().and_then(|cluster| cluster.trust.as_ref());
        let Some(pem) = trust.map(|trust| trust.certificate.clone()) else {
            let message = "this cluster has no CA and no tokens, because its daemon opens no ports";
            let fault = Fault::new(ErrorCode::Unsupported, message).with("feature", "tokens");
            return Err(fault.with("hint", "run the daemon as a service: jaco install"));
        };
        let read = || {
            let (_, block) = x509_parser::pem::parse_x509_pem(pem.as_bytes()).ok()?;
            let root = block.parse_x509().ok()?;
            let seconds = u64::try_from(root.validity().not_after.timestamp()).ok()?;
            Some((Sha256::digest(root.public_key().raw).into(), WallMs(seconds * 1_000)))
        };
        let (digest, expires_at) = read().ok_or_else(|| {
            Fault::new(ErrorCode::Internal, "the certificate of the cluster CA is unreadable")
        })?;
        Ok(Root { pem, digest, expires_at })
    }
}
