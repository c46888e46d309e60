//! Recovers an order whose URL was never stored, for example because the leader crashed. This needs
//! a CA that lists an account's orders (RFC 8555 §7.1.2.1).

use super::ca_requests::retry_bad_nonce;
use super::http::Session;
use instant_acme::{Account, Error};
use serde_json::Value;

/// Maximum number of list pages to fetch.
const PAGES_MAX: usize = 10;
/// Maximum number of orders to inspect. A CA may list the newest first or last.
const ORDERS_MAX: usize = 40;

/// Returns the URL of a pending or ready order for exactly this domain.
///
/// # Errors
/// Fails if the CA does not respond. A missing list of orders is not an error.
pub(super) async fn find(
    session: &Session,
    account: &Account,
    account_url: &str,
    domain: &str,
) -> Result<Option<String>, Error> {
    let Some(known) = fetch(session, account, account_url).await? else { return Ok(None) };
    let mut next = known.get("orders").and_then(Value::as_str).map(str::to_owned);
    let mut n_orders = 0;
    for _ in 0..PAGES_MAX {
        let Some(url) = next.take() else { break };
        let Some(list) = fetch(session, account, &url).await? else { break };
        next = session.last_response().next;
        let urls = list.get("orders").and_then(Value::as_array).cloned().unwrap_or_default();
        for url in urls.iter().rev().filter_map(Value::as_str) {
            n_orders += 1;
            if n_orders > ORDERS_MAX {
                return Ok(None);
            }
            let order = fetch(session, account, url).await?;
            if order.is_some_and(|order| is_usable(&order, domain)) {
                return Ok(Some(url.to_owned()));
            }
        }
    }
    Ok(None)
}

fn is_usable(order: &Value, domain: &str) -> bool {
    let status = order.get("status").and_then(Value::as_str).unwrap_or_default();
    let names = order.get("identifiers").and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
    let is_ours =
        matches!(names, [only] if only.get("value").and_then(Value::as_str) == Some(domain));
    is_ours && matches!(status, "pending" | "ready")
}

/// Fetches JSON with a signed POST-as-GET request. Returns `None` if the CA does not serve it.
async fn fetch(session: &Session, account: &Account, url: &str) -> Result<Option<Value>, Error> {
    // `instant_acme` can only fetch orders, so ignore its parse error and use the recorded body.
    match retry_bad_nonce(async || account.order(url.to_owned()).await).await {
        Ok(_) | Err(Error::Json(_)) => {}
        Err(Error::Api(_)) if (400..500).contains(&session.last_response().status) => {
            return Ok(None);
        }
        Err(error) => return Err(error),
    }
    let recorded = session.last_response();
    if !(200..300).contains(&recorded.status) {
        return Ok(None);
    }
    Ok(serde_json::from_slice(&recorded.body).ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_open_order_for_exactly_the_domain_is_reused() {
        let order = |status: &str, names: &[&str]| {
            let names: Vec<Value> = names
                .iter()
                .map(|name| serde_json::json!({"type": "dns", "value": name}))
                .collect();
            serde_json::json!({"status": status, "identifiers": names})
        };
        for (usable, status, names) in [
            (true, "pending", &["a.example"][..]),
            (true, "ready", &["a.example"]),
            (false, "valid", &["a.example"]),
            (false, "invalid", &["a.example"]),
            (false, "pending", &["b.example"]),
            (false, "pending", &["a.example", "b.example"]),
            (false, "pending", &[]),
        ] {
            assert_eq!(is_usable(&order(status, names), "a.example"), usable, "{status} {names:?}");
        }
        assert!(!is_usable(&Value::Null, "a.example"));
    }
}
