//! The text of a token, as users hold it and as the `Authorization` header carries it.

use jaco_model::Fault;
use jaco_model::entity::Token;
use std::fmt;
use std::str::FromStr;

const PREFIX: &str = "JACOT-";

/// `JACOT-<digest>-<secret>` or only `<secret>`, each part as 64 hex digits. `Debug` omits the
/// secret, and no error repeats the text.
#[derive(Clone)]
pub struct BearerToken {
    /// SHA-256 of the SubjectPublicKeyInfo of the cluster's root.
    pub ca_digest: Option<[u8; 32]>,
    pub secret: [u8; 32],
}

impl BearerToken {
    /// Returns the whole text, with the secret.
    pub fn reveal(&self) -> String {
        let secret = hex::encode(self.secret);
        match self.ca_digest {
            Some(digest) => format!("{PREFIX}{}-{secret}", hex::encode(digest)),
            None => secret,
        }
    }

    /// Returns the value of the `Authorization` header (RFC 6750).
    pub fn authorization(&self) -> String {
        format!("Bearer {}", hex::encode(self.secret))
    }

    /// Parses the value of the `Authorization` header.
    pub fn from_authorization(value: &[u8]) -> Result<BearerToken, Fault> {
        match str::from_utf8(value).ok().and_then(|value| value.split_once(' ')) {
            Some((scheme, text)) if scheme.eq_ignore_ascii_case("bearer") => text.parse(),
            _ => Err(malformed("the Authorization header must be `Bearer <token>`")),
        }
    }
}

impl FromStr for BearerToken {
    type Err = Fault;

    /// Ignores surrounding white space, such as the newline of a file.
    fn from_str(text: &str) -> Result<BearerToken, Fault> {
        let text = text.trim();
        if text.starts_with("JACO1-") {
            return Err(malformed("this is a join token, which is only for `jaco node join`"));
        }
        let parts = text.strip_prefix(PREFIX).and_then(|rest| rest.split_once('-'));
        let (ca_digest, secret) = match parts {
            Some((digest, secret)) => (Some(decode(digest)?), secret),
            None => (None, text),
        };
        Ok(BearerToken { ca_digest, secret: decode(secret)? })
    }
}

impl fmt::Debug for BearerToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BearerToken").finish_non_exhaustive()
    }
}

fn decode(digits: &str) -> Result<[u8; 32], Fault> {
    let mut bytes = [0; 32];
    hex::decode_to_slice(digits, &mut bytes).map_err(|_| {
        malformed("the token is damaged: a token looks like JACOT-<64 hex digits>-<64 hex digits>")
    })?;
    Ok(bytes)
}

fn malformed(message: &str) -> Fault {
    Token::invalid("malformed", message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_forms_survive_a_round_trip() {
        for ca_digest in [None, Some([1; 32])] {
            let token = BearerToken { ca_digest, secret: [0xab; 32] };
            let parsed: BearerToken = format!("{}\n", token.reveal()).parse().unwrap();
            assert_eq!((parsed.ca_digest, parsed.secret), (ca_digest, token.secret));
            let sent = BearerToken::from_authorization(token.authorization().as_bytes()).unwrap();
            assert_eq!(sent.secret, token.secret);
        }
    }

    #[test]
    fn a_damaged_token_is_rejected_without_being_repeated() {
        let whole = BearerToken { ca_digest: Some([0xab; 32]), secret: [0xab; 32] }.reveal();
        for text in
            ["", &whole[1..], &whole[..134], &whole[..70], &format!("{whole}-"), "JACO1-abab"]
        {
            let fault = text.parse::<BearerToken>().unwrap_err();
            assert_eq!(fault.detail("reason"), Some("malformed"));
            assert!(!format!("{fault:?}").contains("abab"));
        }
    }
}
