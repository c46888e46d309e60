//! Reads the files with secrets that the configuration names.

use super::AccountBinding;
use jaco_model::spec::{DnsProvider, SecretText};
use jaco_text::Form;
use std::fs::File;
use std::path::Path;

/// Returns `None` without a binding.
pub(crate) fn binding_key(binding: &AccountBinding) -> Option<Result<SecretText, String>> {
    (!binding.key_id.is_empty()).then(|| read(&binding.hmac_key_file, Form::Value))
}

/// Returns `None` for a provider that needs no secret.
pub(crate) fn provider_secret(provider: &DnsProvider) -> Option<Result<SecretText, String>> {
    provider.method.secret().map(|file| read(Path::new(file), Form::Document))
}

fn read(path: &Path, form: Form) -> Result<SecretText, String> {
    let text = File::open(path).and_then(|file| jaco_text::read(file, form));
    text.map(SecretText::new).map_err(|error| format!("cannot read {}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_of_a_binding_is_the_same_in_each_saved_form() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let binding = AccountBinding { key_id: "7".into(), hmac_key_file: file.path().into() };
        for (form, bytes) in jaco_text::samples::commented("a2V5\n") {
            std::fs::write(&file, bytes).unwrap();
            assert_eq!(binding_key(&binding), Some(Ok(SecretText::new("a2V5"))), "{form}");
        }
    }
}
