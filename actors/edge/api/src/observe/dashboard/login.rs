//! The log-in: exchanges a token for a cookie that every node can verify.
//!
//! The cookie is `<token id>.<expiry>.<MAC>`. It does not hold the token, so it is of no use on the
//! TLS port and can never write. The MAC's key comes from the replicated state, so no node stores
//! anything for a log-in.

use super::Site;
use crate::server::request::read_body;
use crate::server::response::{ApiResult, invalid_field};
use actix_web::http::header::{COOKIE, HeaderMap, SET_COOKIE};
use actix_web::{FromRequest, HttpRequest, HttpResponse, dev, web};
use jaco_endpoints::{BearerToken, bad_request};
use jaco_model::entity::Token;
use jaco_model::{Fault, TokenId, WallMs};
use jaco_state::State;
use serde_json::Value;
use subtle::ConstantTimeEq;

/// The prefix keeps other hosts of the same domain from setting the cookie (RFC 6265bis, 4.1.3.2).
const NAME: &str = "__Host-jaco";
const LIFETIME_SECONDS: u64 = 7 * 86_400;
const BODY_MAX: usize = 1_024;

/// The content of a cookie, before it is verified.
#[derive(Clone)]
pub(crate) struct Login {
    pub(crate) token: TokenId,
    pub(crate) expires_at: WallMs,
    mac: String,
}

/// Marks a request to the dashboard, which only a cookie can authenticate.
#[derive(Clone)]
pub(crate) struct Visitor(pub(crate) Option<Login>);

impl Visitor {
    pub(super) fn of(headers: &HeaderMap) -> Visitor {
        // Cookies of other hosts of the domain may hold any bytes.
        let login = headers.get_all(COOKIE).find_map(|header| {
            let header = String::from_utf8_lossy(header.as_bytes());
            jaco_dashboard::cookies(&header, NAME).find_map(Login::parse)
        });
        Visitor(login)
    }
}

impl Login {
    fn parse(text: &str) -> Option<Login> {
        let (token, rest) = text.split_once('.')?;
        let (expiry, mac) = rest.split_once('.')?;
        let expires_at = WallMs(expiry.parse().ok()?);
        Some(Login { token: token.into(), expires_at, mac: mac.to_owned() })
    }

    /// Returns true if a node made this cookie for `token`, under the current domain.
    pub(crate) fn is_of(&self, token: &Token, state: &State) -> bool {
        mac(token, self.expires_at, state).as_bytes().ct_eq(self.mac.as_bytes()).into()
    }
}

fn mac(token: &Token, expires_at: WallMs, state: &State) -> String {
    let key = state.cluster.as_ref().map_or("", |cluster| &cluster.hash_key);
    let domain = state.dashboard_domain().unwrap_or_default();
    let material = format!("{key} {} {domain} {}", token.secret_hash, expires_at.0);
    hex::encode(blake3::derive_key("jaco dashboard log-in 1", material.as_bytes()))
}

/// Handles `POST /login`, whose body is `{"token": "…"}`.
pub(super) async fn log_in(
    site: &Site,
    http: &HttpRequest,
    payload: &mut dev::Payload,
) -> ApiResult<HttpResponse> {
    let payload = web::Payload::from_request(http, payload).await;
    let body = read_body(payload.map_err(|error| bad_request("body", &error))?, BODY_MAX).await?;
    let token = site.authenticator.log_in(parse_body(&body)).await?;
    let expires_at = WallMs(site.cluster.backend.cluster_time().0 + LIFETIME_SECONDS * 1_000);
    let mac = mac(&token, expires_at, &site.cluster.states.unfiltered());
    tracing::info!(target: "dashboard", identity = %token.identity, "a browser has logged in");
    Ok(reply(Some((&format!("{}.{}.{mac}", token.id(), expires_at.0), LIFETIME_SECONDS))))
}

fn parse_body(body: &[u8]) -> Result<BearerToken, Fault> {
    // The parser's message could quote the token.
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    let wrong = || invalid_field("token", "format", "the body must be {\"token\": \"…\"}");
    body["token"].as_str().ok_or_else(wrong)?.parse()
}

/// Handles `POST /logout`.
pub(super) fn log_out() -> HttpResponse {
    reply(Some(("", 0)))
}

/// Returns the reply that names the kind of log-in. It can set the cookie for some seconds.
pub(super) fn reply(cookie: Option<(&str, u64)>) -> HttpResponse {
    let mut response = HttpResponse::Ok();
    if let Some((value, seconds)) = cookie {
        let attributes = "Path=/; Secure; HttpOnly; SameSite=Strict";
        let cookie = format!("{NAME}={value}; Max-Age={seconds}; {attributes}");
        response.insert_header((SET_COOKIE, cookie));
    }
    response.content_type("application/json").body(r#"{"login":"token"}"#)
}
