//! Schemas: the keys that each kind of map accepts, and the treatment of each key.
//!
//! The schemas are the only list of keys. They drive the rejection of unknown keys, suggestions
//! (`suggest.rs`), `jaco validate -v` and the generated pages of the manual.

use super::extension_keys::UncloudKey;

/// The way JACO handles a manifest field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Treatment {
    /// Supported.
    Honoured,
    /// Resolved by the client before anything is sent.
    Client,
    /// Accepted without effect.
    Silent,
    /// Ignored with a warning.
    Ignored,
    /// Supported, subject to admission control.
    Gated,
    /// Rejected with an error.
    Refused,
}

impl Treatment {
    /// Returns the name that `jaco validate -v` prints.
    pub const fn as_str(self) -> &'static str {
        match self {
            Treatment::Honoured => "honoured",
            Treatment::Client => "resolved",
            Treatment::Silent => "no effect",
            Treatment::Ignored => "ignored",
            Treatment::Gated => "privileged",
            Treatment::Refused => "refused",
        }
    }
}

/// One known key of a map.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Key {
    pub(crate) name: &'static str,
    pub(crate) treatment: Treatment,
    /// For an ignored or refused key, the reason and an alternative. For a legacy key, its
    /// replacement. For an option, its effect.
    pub(crate) note: &'static str,
    pub(crate) legacy: bool,
    /// Type of the value, for the manual.
    #[cfg_attr(not(test), expect(dead_code, reason = "a test writes the page of the manual"))]
    pub(crate) kind: &'static str,
    /// Default value, for the manual. Literal values are in backticks.
    #[cfg_attr(not(test), expect(dead_code, reason = "a test writes the page of the manual"))]
    pub(crate) default: &'static str,
    /// Schema of the value, if it can be a map.
    pub(crate) inner: Option<&'static Schema>,
}

/// The keys of one kind of map.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Schema {
    pub(crate) keys: &'static [Key],
    /// True if `x-…` extension keys are allowed.
    pub(crate) extensions: bool,
    /// Keys of other products, each with the path of the equivalent JACO key.
    pub(crate) synonyms: &'static [(&'static str, &'static str)],
    /// The extension keys that Uncloud reads in this map.
    pub(crate) uncloud: &'static [UncloudKey],
}

/// Creates a schema that allows `x-…` keys, as every map of a compose file does.
pub(crate) const fn compose(keys: &'static [Key]) -> Schema {
    Schema { keys, extensions: true, synonyms: &[], uncloud: &[] }
}

/// Creates a schema without extension keys, for jaco.yaml and `x-jaco`.
pub(crate) const fn closed(keys: &'static [Key]) -> Schema {
    Schema { keys, extensions: false, synonyms: &[], uncloud: &[] }
}

const fn key(name: &'static str, treatment: Treatment, note: &'static str) -> Key {
    Key { name, treatment, note, legacy: false, kind: "", default: "", inner: None }
}

/// An honoured key with its type, default and effect for the manual.
pub(crate) const fn option(
    name: &'static str,
    kind: &'static str,
    default: &'static str,
    effect: &'static str,
) -> Key {
    Key { kind, default, ..key(name, Treatment::Honoured, effect) }
}

pub(crate) const fn honoured(name: &'static str) -> Key {
    key(name, Treatment::Honoured, "")
}

pub(crate) const fn honoured_with(name: &'static str, note: &'static str) -> Key {
    key(name, Treatment::Honoured, note)
}

pub(crate) const fn client_only(name: &'static str) -> Key {
    key(name, Treatment::Client, "")
}

pub(crate) const fn no_effect(name: &'static str) -> Key {
    key(name, Treatment::Silent, "")
}

pub(crate) const fn ignored(name: &'static str, why: &'static str) -> Key {
    key(name, Treatment::Ignored, why)
}

pub(crate) const fn privileged(name: &'static str) -> Key {
    key(name, Treatment::Gated, "")
}

/// A rejected key. `why` gives the reason and an alternative.
pub(crate) const fn refused(name: &'static str, why: &'static str) -> Key {
    key(name, Treatment::Refused, why)
}

/// A rejected key of a legacy compose format, with its replacement.
pub(crate) const fn legacy(name: &'static str, modern: &'static str) -> Key {
    Key { legacy: true, ..key(name, Treatment::Refused, modern) }
}

impl Key {
    /// Sets the schema of the key's value.
    pub(crate) const fn with(self, inner: &'static Schema) -> Key {
        Key { inner: Some(inner), ..self }
    }
}

impl Schema {
    pub(crate) fn find(&self, name: &str) -> Option<&'static Key> {
        self.keys.iter().find(|key| key.name == name)
    }

    /// Returns the names of all keys that are not refused.
    pub(crate) fn accepted(&self) -> impl Iterator<Item = &'static str> {
        let accepted = |key: &&Key| key.treatment != Treatment::Refused;
        self.keys.iter().filter(accepted).map(|key| key.name)
    }
}
