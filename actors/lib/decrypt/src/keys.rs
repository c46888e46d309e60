//! The private keys that decrypt files.

use age::x25519::Identity;
use std::fmt;

/// Private X25519 keys of age. `Debug` shows their public keys.
#[derive(Clone, Default)]
pub struct Keys(pub(crate) Vec<Identity>);

impl Keys {
    /// Finds the keys in a text, and skips comments and keys of other kinds. A line may have
    /// several, because some pipelines allow no line break in a variable.
    pub fn parse(text: &str) -> Keys {
        let words = jaco_text::lines(text).flat_map(|(_, line)| line.split_whitespace());
        Keys(words.filter_map(|word| word.parse().ok()).collect())
    }

    pub fn append(&mut self, other: Keys) {
        self.0.extend(other.0);
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the public keys, which begin with `age1`.
    pub fn public(&self) -> Vec<String> {
        self.0.iter().map(|key| key.to_public().to_string()).collect()
    }
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.public()).finish()
    }
}
