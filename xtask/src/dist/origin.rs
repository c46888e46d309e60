//! The key and the address that are built into the binaries of a release.

use super::SigningKey;

/// The place from which a binary fetches the files of its release, and the key that it trusts.
#[derive(Debug)]
pub(super) struct Origin<'a> {
    pub(super) key: SigningKey,
    pub(super) url: Option<&'a str>,
}

impl Origin<'_> {
    /// Returns the variables for the compiler.
    pub(super) fn variables(&self) -> Vec<(&'static str, &str)> {
        let mut variables = vec![("JACO_RELEASE_KEY", self.key.public())];
        variables.extend(self.url.map(|url| ("JACO_RELEASE_URL", url)));
        variables
    }
}

/// Returns those variables whose values a binary lacks, as `NAME=VALUE`.
pub(super) fn missing_in(binary: &[u8], variables: &[(&str, &str)]) -> Vec<String> {
    let text = String::from_utf8_lossy(binary);
    let missing = variables.iter().filter(|(_, value)| !text.contains(value));
    missing.map(|(name, value)| format!("{name}={value}")).collect()
}
