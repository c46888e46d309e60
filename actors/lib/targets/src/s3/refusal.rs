//! Interprets the error responses of S3 servers.

use crate::trouble::{Kind, Trouble};
use bytes::Bytes;
use hyper::header::{DATE, RETRY_AFTER};
use hyper::{Response, StatusCode};
use jaco_model::http_date::retry_after;

/// The codes that ask for another attempt, which servers send with various statuses.
const TRANSIENT_CODES: [&str; 8] = [
    "BadDigest",
    "IncompleteBody",
    "InternalError",
    "OperationAborted",
    "RequestLimitExceeded",
    "RequestTimeout",
    "SlowDown",
    "Throttling",
];

/// Returns true if the object does not exist. Any other 404 may come from a wrong endpoint.
pub(super) fn is_absent(response: &Response<Bytes>) -> bool {
    response.status() == StatusCode::NOT_FOUND
        && word(&String::from_utf8_lossy(response.body()), "Code") == Some("NoSuchKey")
}

/// Fails unless the response is a success.
pub(super) fn check(response: &Response<Bytes>) -> Result<(), Trouble> {
    let status = response.status();
    if status.is_success() {
        return Ok(());
    }
    let body = String::from_utf8_lossy(response.body());
    let code = word(&body, "Code").unwrap_or_default();
    let message = element(&body, "Message").unwrap_or_default().to_lowercase();
    let says = |phrases: &[&str]| phrases.iter().any(|phrase| message.contains(phrase));
    let header = |name: &str| response.headers().get(name)?.to_str().ok();
    let region =
        header("x-amz-bucket-region").filter(|region| is_word(region)).or(word(&body, "Region"));
    let (kind, meaning) = match (status.as_u16(), code) {
        (416, _) => return Err(Trouble::too_short()),
        (_, "NoSuchBucket") => (Kind::Missing, "the bucket does not exist"),
        // Backblaze reports its storage cap as AccessDenied.
        _ if status == StatusCode::INSUFFICIENT_STORAGE
            || code.ends_with("QuotaExceeded")
            || says(&["storage cap exceeded"]) =>
        {
            (Kind::Full, "the storage or its quota is full")
        }
        _ if says(&["cap exceeded"]) => {
            (Kind::Capped, "the account's cap on downloads or requests is exceeded")
        }
        // Alibaba and Tencent have codes of their own.
        _ if ["SecondLevelDomainForbidden", "PathStyleDomainForbidden"].contains(&code)
            || says(&["virtual host", "virtual-host"]) =>
        {
            (Kind::PathStyle, "the server refuses a bucket in the path")
        }
        _ if is_transient(status, code) => (Kind::Away, "the server cannot do it now"),
        (401, _) | (_, "InvalidAccessKeyId" | "SignatureDoesNotMatch") => {
            (Kind::LoginRefused, "the server refuses the access key or the secret key")
        }
        _ if code == "RequestTimeTooSkewed"
            || says(&["request has expired", "not yet valid", "not valid yet"]) =>
        {
            (Kind::Other, "the clocks of this host and the server differ")
        }
        (403, _) => (Kind::Denied, "the access key lacks the permission"),
        (300..=400, _) if region.is_some() => {
            let region = region.unwrap_or_default();
            return Err(Kind::Other.because(format!("the URL needs region={region}")));
        }
        (_, "") => (Kind::Other, "the endpoint does not answer as S3 does"),
        _ => (Kind::Other, "the server refuses the request"),
    };
    let detail = format!("HTTP {} {code}", status.as_u16());
    let asked =
        header(RETRY_AFTER.as_str()).and_then(|value| retry_after(value, header(DATE.as_str())));
    Err(kind.because(format!("{meaning} ({})", detail.trim_end())).retrying_after(asked))
}

/// 501 and 505 say that the server will never do it. Proxies have further statuses, such as 522.
fn is_transient(status: StatusCode, code: &str) -> bool {
    matches!(status.as_u16(), 408 | 429 | 500 | 502..=504 | 506..=599)
        || TRANSIENT_CODES.contains(&code)
}

fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    Some(xml.split_once(&format!("<{name}>"))?.1.split_once('<')?.0)
}

/// Returns the text of an element if it is safe to show.
fn word<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    element(xml, name).filter(|text| is_word(text))
}

fn is_word(text: &str) -> bool {
    text.len() < 50
        && text.chars().all(|character| character.is_ascii_alphanumeric() || character == '-')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_are_told_apart_and_never_quoted() {
        for (status, code, message, kind, shown) in [
            (507, "XMinioStorageFull", "", Kind::Full, "HTTP 507 XMinioStorageFull"),
            (400, "XMinioAdminBucketQuotaExceeded", "", Kind::Full, "quota"),
            (403, "AccessDenied", "Cannot upload files, storage cap exceeded", Kind::Full, "full"),
            (403, "AccessDenied", "Request has expired", Kind::Other, "clocks"),
            (403, "AccessDenied", "GET /b?X-Amz-Signature=hush", Kind::Denied, "permission"),
            (403, "/b?X-Amz-Signature=hush", "", Kind::Denied, "(HTTP 403)"),
            (503, "SlowDown", "", Kind::Away, "SlowDown"),
            (403, "SlowDown", "", Kind::Away, "SlowDown"),
            (429, "", "", Kind::Away, "HTTP 429"),
            (522, "", "", Kind::Away, "HTTP 522"),
            (501, "NotImplemented", "", Kind::Other, "refuses the request"),
            (403, "AccessDenied", "transaction (Class B) cap exceeded. See", Kind::Capped, "cap"),
            (403, "AccessDenied", "Transaction cap exceeded, see the Caps", Kind::Capped, "cap"),
            (403, "SecondLevelDomainForbidden", "", Kind::PathStyle, "in the path"),
            (403, "PathStyleDomainForbidden", "", Kind::PathStyle, "in the path"),
            (400, "InvalidRequest", "Use virtual-hosted style", Kind::PathStyle, "in the path"),
            (400, "BadDigest", "", Kind::Away, "BadDigest"),
            (400, "Malformed", "</Message><Region>eu-1</Region>", Kind::Other, "region=eu-1"),
            (404, "", "", Kind::Other, "does not answer as S3"),
        ] {
            let body = format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>");
            let response = Response::builder().status(status).body(Bytes::from(body)).unwrap();
            assert!(!is_absent(&response));
            let trouble = check(&response).unwrap_err();
            assert_eq!(trouble.kind, kind, "{trouble:?}");
            let text = trouble.fault(&"here", None).message;
            assert!(text.contains(shown) && !text.contains("hush"), "{text}");
        }
    }
}
