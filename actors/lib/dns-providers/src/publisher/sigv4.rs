//! AWS access keys and request signing (Signature Version 4).

use super::DnsError;
use jaco_model::WallMs;
use jaco_model::spec::SecretText;
use ring::{digest, hmac};

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const SIGNED_HEADERS: &str = "host;x-amz-date";
/// The region of global services.
const REGION: &str = "us-east-1";

#[derive(Debug)]
pub(super) struct AccessKey {
    pub(super) id: SecretText,
    pub(super) secret: SecretText,
}

/// The parts of a request that a signature covers.
pub(super) struct Signable<'a> {
    pub(super) method: &'a str,
    pub(super) host: &'a str,
    /// Path and query: percent-encoded, the parameters sorted by name.
    pub(super) target: &'a str,
    pub(super) body: &'a str,
}

impl AccessKey {
    /// Parses `name = value` lines: one profile of a `credentials` file, or an environment file.
    pub(super) fn read(text: &SecretText) -> Result<AccessKey, DnsError> {
        let value = |name: &str| {
            let pairs = text.reveal().lines().filter_map(|line| line.split_once('='));
            let named = pairs.filter(|(key, _)| {
                key.trim_start_matches("export ").trim().eq_ignore_ascii_case(name)
            });
            let mut values = named.map(|(_, value)| value.trim().trim_matches(['"', '\'']));
            match (values.next(), values.next()) {
                (Some(value), None) if !value.is_empty() => Ok(SecretText::new(value)),
                _ => Err(DnsError::Settings(format!("the credentials need exactly one {name}"))),
            }
        };
        Ok(AccessKey { id: value("aws_access_key_id")?, secret: value("aws_secret_access_key")? })
    }

    /// Returns the values of `X-Amz-Date` and `Authorization`.
    pub(super) fn sign(
        &self,
        service: &str,
        request: &Signable<'_>,
        at: WallMs,
    ) -> (String, String) {
        let Signable { method, host, target, body } = *request;
        let time = at.to_string().replace(['-', ':'], "");
        let day = time.split('T').next().unwrap_or_default();
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let headers = format!("host:{host}\nx-amz-date:{time}\n");
        let canonical = [method, path, query, &headers, SIGNED_HEADERS, &sha256(body)].join("\n");
        let scope = format!("{day}/{REGION}/{service}/aws4_request");
        let root = format!("AWS4{}", self.secret.reveal()).into_bytes();
        let key = scope.split('/').fold(root, |key, part| mac(&key, part));
        let signed = [ALGORITHM, &time, &scope, &sha256(&canonical)].join("\n");
        let id = self.id.reveal();
        let signature = hex::encode(mac(&key, &signed));
        let authorization = format!(
            "{ALGORITHM} Credential={id}/{scope}, SignedHeaders={SIGNED_HEADERS}, \
             Signature={signature}"
        );
        (time, authorization)
    }
}

fn mac(key: &[u8], text: &str) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes()).as_ref().to_vec()
}

fn sha256(text: &str) -> String {
    hex::encode(digest::digest(&digest::SHA256, text.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The cases `get-vanilla`, `post-vanilla` and `get-vanilla-query-order-key-case`.
    #[test]
    fn signatures_are_those_of_the_test_suite_of_aws() {
        let text = "AWS_ACCESS_KEY_ID=AKIDEXAMPLE\n\
                    AWS_SECRET_ACCESS_KEY=wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY";
        let key = AccessKey::read(&SecretText::new(text)).unwrap();
        let at = WallMs::parse_rfc3339("2015-08-30T12:36:00Z").unwrap();
        for (method, target, signature) in [
            ("GET", "/", "5fa00fa31553b73ebf1942676e86291e8372ff2a2260956d9b8aae1d763fbf31"),
            ("POST", "/", "5da7c1a2acd57cee7505fc6676e4e544621c30862966e37dddb68e92efbe5d6b"),
            (
                "GET",
                "/?Param1=value1&Param2=value2",
                "b97d918cfa904a5beff61c982a1b6f458b799221646efd99d3219ec94cdf2500",
            ),
        ] {
            let request = Signable { method, host: "example.amazonaws.com", target, body: "" };
            let expected = format!(
                "AWS4-HMAC-SHA256 Credential=AKIDEXAMPLE/20150830/us-east-1/service/aws4_request, \
                 SignedHeaders=host;x-amz-date, Signature={signature}"
            );
            assert_eq!(
                key.sign("service", &request, at),
                ("20150830T123600Z".to_owned(), expected)
            );
        }
    }
}
