//! The state and the request handlers of the mock CA.

use super::pki::Pki;
use super::{Endpoint, InjectedFault, Shared};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

const LIFETIME: Duration = Duration::from_hours(90 * 24);

pub(super) struct Request {
    pub(super) kind: Endpoint,
    /// The last path segment.
    pub(super) number: u64,
    pub(super) is_head: bool,
    pub(super) host: String,
    pub(super) body: Vec<u8>,
}

pub(super) struct Response {
    pub(super) status: u16,
    pub(super) media: &'static str,
    pub(super) headers: Vec<(&'static str, String)>,
    pub(super) body: String,
}

#[derive(Clone, Debug)]
struct Order {
    identifiers: Value,
    status: &'static str,
    error: Option<String>,
    chain: Option<String>,
}

type RenewalInfo = Arc<dyn Fn(u64) -> String + Send + Sync>;

/// The mock CA's orders, request log and settings.
#[derive(Default)]
pub(super) struct CaState {
    nonces: u64,
    orders: BTreeMap<u64, Order>,
    pub(super) requests: Vec<Endpoint>,
    pub(super) order_payloads: Vec<Value>,
    pub(super) n_issued: usize,
    pub(super) rejects_replacements: bool,
    pub(super) renewal_info: Option<RenewalInfo>,
}

impl fmt::Debug for CaState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ledger").field("requests", &self.requests).finish_non_exhaustive()
    }
}

impl CaState {
    pub(super) fn nonce(&mut self) -> String {
        self.nonces += 1;
        format!("nonce{}", self.nonces)
    }
}

impl Response {
    fn json(status: u16, body: &Value) -> Response {
        Response { status, media: "application/json", headers: Vec::new(), body: body.to_string() }
    }

    pub(super) fn plain(status: u16) -> Response {
        let body = "<html>busy</html>".to_owned();
        Response { status, media: "text/html", headers: Vec::new(), body }
    }

    pub(super) fn problem(status: u16, kind: &str, headers: &[(&'static str, String)]) -> Response {
        let kind = format!("urn:ietf:params:acme:error:{kind}");
        let body = json!({ "type": kind, "detail": "injected fault", "status": status });
        let headers = headers.to_vec();
        Response { media: "application/problem+json", headers, ..Response::json(status, &body) }
    }
}

/// Returns the normal response, or the one that an injected fault requires.
pub(super) fn handle(
    request: &Request,
    fault: Option<&InjectedFault>,
    pki: &Pki,
    shared: &Shared,
) -> Response {
    let base = format!("https://{}", request.host);
    let now = shared.now();
    let state = &mut *shared.state.lock().unwrap();
    let number = request.number;
    if let (Some(InjectedFault::Invalid(why)), Some(order)) = (fault, state.orders.get_mut(&number))
    {
        order.status = "invalid";
        order.error = Some((*why).to_owned());
    }
    match request.kind {
        Endpoint::Directory => Response::json(200, &directory(&base, state.renewal_info.is_some())),
        Endpoint::Nonce => Response::json(200, &json!({})),
        Endpoint::Account => {
            let mut response = Response::json(201, &json!({ "status": "valid" }));
            response.headers.push(("Location", format!("{base}/account/1")));
            response
        }
        Endpoint::KeyChange => Response::plain(404),
        Endpoint::NewOrder => new_order(state, &base, &payload(&request.body)),
        Endpoint::RenewalInfo => match &state.renewal_info {
            Some(renewal_info) => {
                let body = renewal_info(now);
                let headers = vec![("Retry-After", "172800".to_owned())];
                Response { status: 200, media: "application/json", headers, body }
            }
            None => Response::problem(404, "malformed", &[]),
        },
        _ => {
            let Some(mut order) = state.orders.get(&number).cloned() else {
                return Response::problem(404, "malformed", &[]);
            };
            let response = match request.kind {
                Endpoint::Authorization => authorization(&order, number, &base),
                Endpoint::Challenge => accept_challenge(&mut order, number, &base),
                Endpoint::Finalize => {
                    let signing = payload(&request.body);
                    let signing = from_base64(signing["csr"].as_str().unwrap_or_default());
                    if order.status == "ready" {
                        order.status = "valid";
                        order.chain = Some(match fault {
                            Some(InjectedFault::WrongKey) => {
                                pki.issue_for_another(&signing, now, LIFETIME)
                            }
                            _ => pki.issue(&signing, now, LIFETIME),
                        });
                    }
                    Response::json(200, &order_json(&order, number, &base))
                }
                Endpoint::Certificate => {
                    state.n_issued += 1;
                    let media = "application/pem-certificate-chain";
                    let body = order.chain.clone().unwrap_or_default();
                    Response { status: 200, media, headers: Vec::new(), body }
                }
                _ => Response::json(200, &order_json(&order, number, &base)),
            };
            state.orders.insert(number, order);
            response
        }
    }
}

fn directory(base: &str, has_ari: bool) -> Value {
    let mut directory = json!({
        "newNonce": format!("{base}/nonce"),
        "newAccount": format!("{base}/account"),
        "newOrder": format!("{base}/new-order"),
        "revokeCert": format!("{base}/revoke"),
        "keyChange": format!("{base}/key-change"),
        "meta": { "caaIdentities": ["authority.test"] },
    });
    if has_ari {
        directory["renewalInfo"] = json!(format!("{base}/advice"));
    }
    directory
}

fn new_order(state: &mut CaState, base: &str, payload: &Value) -> Response {
    if state.rejects_replacements && payload.get("replaces").is_some() {
        return Response::problem(409, "alreadyReplaced", &[]);
    }
    let number = state.orders.len() as u64 + 1;
    let identifiers = payload["identifiers"].clone();
    let order = Order { identifiers, status: "pending", error: None, chain: None };
    let mut response = Response::json(201, &order_json(&order, number, base));
    response.headers.push(("Location", format!("{base}/order/{number}")));
    state.orders.insert(number, order);
    state.order_payloads.push(payload.clone());
    response
}

fn order_json(order: &Order, number: u64, base: &str) -> Value {
    let mut order_json = json!({
        "status": order.status,
        "identifiers": order.identifiers,
        "authorizations": [format!("{base}/authorization/{number}")],
        "finalize": format!("{base}/finalize/{number}"),
    });
    if order.chain.is_some() {
        order_json["certificate"] = json!(format!("{base}/certificate/{number}"));
    }
    if let Some(why) = &order.error {
        let kind = "urn:ietf:params:acme:error:unauthorized";
        order_json["error"] = json!({ "type": kind, "detail": why });
    }
    order_json
}

fn authorization(order: &Order, number: u64, base: &str) -> Response {
    let name = order.identifiers[0]["value"].as_str().unwrap_or_default();
    let challenges = ["http-01", "dns-01"].map(|kind| challenge(order, kind, number, base));
    let mut body = json!({
        "status": authorization_status(order),
        "identifier": { "type": "dns", "value": name.trim_start_matches("*.") },
        "challenges": challenges,
    });
    if name.starts_with("*.") {
        body["wildcard"] = json!(true);
    }
    Response::json(200, &body)
}

/// Accepts a challenge without validating it.
fn accept_challenge(order: &mut Order, number: u64, base: &str) -> Response {
    if order.status == "pending" {
        order.status = "ready";
    }
    Response::json(200, &challenge(order, "http-01", number, base))
}

fn challenge(order: &Order, kind: &str, number: u64, base: &str) -> Value {
    let mut challenge = json!({
        "type": kind, "url": format!("{base}/challenge/{number}"),
        "token": format!("token{number}"), "status": authorization_status(order),
    });
    if let Some(why) = &order.error {
        let kind = "urn:ietf:params:acme:error:unauthorized";
        challenge["error"] = json!({ "type": kind, "detail": why, "status": 403 });
    }
    challenge
}

/// Returns the status of the order's authorisation.
fn authorization_status(order: &Order) -> &'static str {
    match order.status {
        "pending" | "invalid" => order.status,
        _ => "valid",
    }
}

/// Returns the payload of a JWS request; `null` if it is empty.
fn payload(body: &[u8]) -> Value {
    let signed: Value = serde_json::from_slice(body).unwrap_or_default();
    let payload = from_base64(signed["payload"].as_str().unwrap_or_default());
    serde_json::from_slice(&payload).unwrap_or_default()
}

/// Decodes unpadded base64url.
fn from_base64(text: &str) -> Vec<u8> {
    const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let mut bytes = Vec::new();
    let mut held = 0_u32;
    let mut bits = 0;
    for digit in text.bytes() {
        let value = DIGITS.iter().position(|one| *one == digit).unwrap();
        held = (held << 6 | value as u32) & 0xffff;
        bits += 6;
        if bits >= 8 {
            bits -= 8;
            bytes.push((held >> bits) as u8);
        }
    }
    bytes
}
