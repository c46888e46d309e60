//! Interprets the error responses of S3 servers.

use crate::trouble::{Kind, Trouble};
use bytes::Bytes;
use hyper::{Response, StatusCode};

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
    let region =
        response.headers().get("x-amz-bucket-region").and_then(|value| value.to_str().ok());
    let region = region.filter(|region| is_word(region)).or(word(&body, "Region"));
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
        (401, _) | (_, "InvalidAccessKeyId" | "SignatureDoesNotMatch") => {
            (Kind::LoginRefused, "the server refuses the access key or the secret key")
        }
        _ if code == "RequestTimeTooSkewed"
            || says(&["request has expired", "not yet valid", "not valid yet"]) =>
        {
            (Kind::Other, "the clocks of this host and the server differ")
        }
        (403, _) => (Kind::Denied, "the access key lacks the permission"),
        (408 | 429 | 500 | 502..=504, _)
        | (_, "RequestTimeout" | "BadDigest" | "IncompleteBody" | "OperationAborted") => {
            (Kind::Away, "the server cannot do it now")
        }
        (300..=400, _) if region.is_some() => {
            let region = region.unwrap_or_default();
            return Err(Kind::Other.because(format!("the URL needs region={region}")));
        }
        (_, "") => (Kind::Other, "the endpoint does not answer as S3 does"),
        _ => (Kind::Other, "the server refuses the request"),
    };
    let detail = format!("HTTP {} {code}", status.as_u16());
    Err(kind.because(format!("{meaning} ({})", detail.trim_end())))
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
