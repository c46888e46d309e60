//! External account binding (EAB, RFC 8555 §7.3.4), which links an ACME account to an existing
//! customer account at the CA.

use instant_acme::ExternalAccountKey;
use jaco_dns_providers::base64;
use jaco_model::spec::SecretText;

/// The EAB credentials that the CA issued to the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccountBinding {
    pub key_id: String,
    /// The HMAC key, base64url; `None` when it could not be read.
    pub key: Option<SecretText>,
}

impl AccountBinding {
    /// Returns true if the key is there, and is base64url.
    pub fn has_valid_key(&self) -> bool {
        self.signer().is_ok()
    }

    /// Decodes the signing key.
    ///
    /// # Errors
    /// Fails if the key is missing or invalid. The message never contains the key.
    pub(super) fn signer(&self) -> Result<ExternalAccountKey, String> {
        let id = &self.key_id;
        let absent = || format!("the key {id} of the external account binding is missing");
        let key = base64::decode(self.key.as_ref().ok_or_else(absent)?.reveal().trim());
        let broken = || format!("the key {id} of the external account binding is not base64url");
        let key = key.filter(|key| !key.is_empty()).ok_or_else(broken)?;
        Ok(ExternalAccountKey::new(id.clone(), &key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_key_is_reported_without_revealing_it() {
        let with = |key: Option<&str>| {
            let key = key.map(SecretText::new);
            AccountBinding { key_id: "kid-1".to_owned(), key }
        };
        assert!(with(Some("Zm9v-_8\n")).signer().is_ok());
        assert!(!format!("{:?}", with(Some("Zm9v-_8"))).contains("Zm9v"));
        for (key, part) in
            [(None, "is missing"), (Some(""), "base64url"), (Some("a b"), "base64url")]
        {
            let error = with(key).signer().err().unwrap();
            assert!(error.contains("kid-1") && error.contains(part), "{error}");
        }
    }
}
