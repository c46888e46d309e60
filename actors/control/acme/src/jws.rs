//! Signed ACME requests (RFC 8555 §6.2) with a key that the caller supplies.
//!
//! `instant_acme` makes an account's next key inside the request, where a crash would lose it. It
//! also signs only as an account, and ignores the answer to a deactivation.

use super::ca_requests::{kind, retry_bad_nonce};
use super::http::{CLIENT_NAME, Session};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hyper::Request;
use hyper::header::{CONTENT_TYPE, USER_AGENT};
use instant_acme::{BodyWrapper, Error, HttpClient, Problem};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use serde_json::{Value, json};

/// A P-256 key.
pub(super) struct Signer {
    pair: EcdsaKeyPair,
}

impl Signer {
    pub(super) fn from_pkcs8(der: &[u8]) -> Result<Signer, Error> {
        let pair =
            EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, der, &SystemRandom::new());
        Ok(Signer { pair: pair.map_err(|_| Error::Crypto)? })
    }

    /// Returns the public key (RFC 7518 §6.2).
    pub(super) fn jwk(&self) -> Value {
        // An uncompressed point is one byte for the format, and two coordinates.
        let (x, y) = self.pair.public_key().as_ref()[1..].split_at(32);
        json!({ "kty": "EC", "crv": "P-256", "x": encode(x), "y": encode(y) })
    }

    /// Signs as the account with this URL, or else as the bare key. `header` has the other fields.
    pub(super) fn sign(
        &self,
        account: Option<&str>,
        mut header: Value,
        payload: &str,
    ) -> Result<String, Error> {
        header["alg"] = json!("ES256");
        match account {
            Some(url) => header["kid"] = json!(url),
            None => header["jwk"] = self.jwk(),
        }
        let protected = encode(header.to_string());
        let payload = encode(payload);
        let signature =
            self.pair.sign(&SystemRandom::new(), format!("{protected}.{payload}").as_bytes());
        let signature = encode(signature.map_err(|_| Error::Crypto)?);
        Ok(json!({ "protected": protected, "payload": payload, "signature": signature })
            .to_string())
    }
}

pub(super) fn encode(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

/// An answer that a retry would not change.
pub(super) enum Answer {
    Accepted,
    /// The problem has no type if the answer was no problem document.
    Refused(Problem),
}

/// A CA with its directory (RFC 8555 §7.1.1).
pub(super) struct Directory<'s> {
    session: &'s Session,
    urls: Value,
}

impl<'s> Directory<'s> {
    pub(super) async fn fetch(session: &'s Session, url: &str) -> Result<Directory<'s>, Error> {
        let urls = serde_json::from_slice(&session.get(url).await?.body)?;
        let directory = Directory { session, urls };
        // The JSON of an error would otherwise look like a CA that offers nothing.
        directory.url("newNonce").ok_or(Error::Str("the directory of the CA"))?;
        Ok(directory)
    }

    pub(super) fn url(&self, name: &str) -> Option<&str> {
        self.urls[name].as_str()
    }

    /// Sends a request that is [signed](Signer::sign). Fails if a later one may get another answer.
    pub(super) async fn post(
        &self,
        url: &str,
        signer: &Signer,
        account: Option<&str>,
        payload: &str,
    ) -> Result<Answer, Error> {
        retry_bad_nonce(async || {
            let nonce = self.nonce().await?;
            let body = signer.sign(account, json!({ "url": url, "nonce": nonce }), payload)?;
            let request = Request::post(url)
                .header(USER_AGENT, CLIENT_NAME)
                .header(CONTENT_TYPE, "application/jose+json")
                .body(BodyWrapper::from(body.into_bytes()))?;
            self.session.request(request).await?;
            let response = self.session.last_response();
            read_answer(response.status, &response.body)
        })
        .await
    }

    async fn nonce(&self) -> Result<String, Error> {
        let request = Request::head(self.url("newNonce").unwrap_or_default());
        let request = request.header(USER_AGENT, CLIENT_NAME).body(BodyWrapper::default())?;
        let headers = self.session.request(request).await?.parts.headers;
        let nonce = headers.get("replay-nonce").and_then(|nonce| nonce.to_str().ok());
        nonce.map(str::to_owned).ok_or(Error::Str("a nonce"))
    }
}

fn read_answer(status: u16, body: &[u8]) -> Result<Answer, Error> {
    if (200..300).contains(&status) {
        return Ok(Answer::Accepted);
    }
    let document = serde_json::from_slice::<Problem>(body).ok();
    let problem = document.filter(|problem| problem.r#type.is_some()).unwrap_or_else(|| Problem {
        r#type: None,
        detail: Some(format!("HTTP status {status}")),
        status: Some(status),
        subproblems: Vec::new(),
    });
    let may_pass =
        matches!(kind(&problem).as_str(), "badNonce" | "rateLimited" | "userActionRequired");
    if matches!(status, 400..=405 | 409 | 410 | 501) && !may_pass {
        return Ok(Answer::Refused(problem));
    }
    Err(Error::Api(problem))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_error_is_a_refusal() {
        let problem = |kind: &str| format!(r#"{{"type": "urn:ietf:params:acme:error:{kind}"}}"#);
        for (status, body, is_refusal) in [
            (400, problem("malformed"), true),
            // CAs that list `keyChange` without having it.
            (404, "404 page not found".to_owned(), true),
            (403, r#"{"message": "Missing Authentication Token"}"#.to_owned(), true),
            (501, problem("rejectedIdentifier"), true),
            (400, problem("badNonce"), false),
            (403, problem("userActionRequired"), false),
            (429, problem("rateLimited"), false),
            (500, problem("serverInternal"), false),
            (502, "<html>".to_owned(), false),
        ] {
            let answer = read_answer(status, body.as_bytes());
            assert_eq!(matches!(answer, Ok(Answer::Refused(_))), is_refusal, "{status} {body}");
        }
    }
}
