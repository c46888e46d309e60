//! [`open_enum!`](crate::open_enum), which declares the words that a field of a view can have.

/// Declares an enum that is one word in JSON, and that keeps a word which it does not know.
///
/// A client may be older or newer than its daemon. Any string therefore decodes, an unknown one as
/// `Other`, and is printed and encoded unchanged. The default is the empty word, which stands for a
/// field that the daemon has not sent. The schema lists the known words and admits any string.
#[macro_export]
macro_rules! open_enum {
    (
        $(#[doc = $doc:literal])+
        pub enum $name:ident {
            $($(#[$variant_doc:meta])* $variant:ident = $word:literal,)+
        }
    ) => {
        $(#[doc = $doc])+
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum $name {
            $($(#[$variant_doc])* $variant,)+
            /// A word of another version, or the empty word. `From<&str>` never puts a known word
            /// here.
            Other(String),
        }

        impl $name {
            /// The words that this version knows.
            pub const WORDS: &[&str] = &[$($word),+];

            /// Returns the word as it appears in JSON.
            pub fn as_str(&self) -> &str {
                match self {
                    $($name::$variant => $word,)+
                    $name::Other(word) => word,
                }
            }

            /// Returns true for the default.
            pub fn is_empty(&self) -> bool {
                self.as_str().is_empty()
            }
        }

        impl Default for $name {
            fn default() -> $name {
                $name::Other(String::new())
            }
        }

        impl From<&str> for $name {
            fn from(word: &str) -> $name {
                match word {
                    $($word => $name::$variant,)+
                    _ => $name::Other(word.to_owned()),
                }
            }
        }

        impl ::std::fmt::Display for $name {
            fn fmt(&self, formatter: &mut ::std::fmt::Formatter<'_>) -> ::std::fmt::Result {
                formatter.pad(self.as_str())
            }
        }

        impl ::serde::Serialize for $name {
            fn serialize<S: ::serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(self.as_str())
            }
        }

        impl<'de> ::serde::Deserialize<'de> for $name {
            fn deserialize<D: ::serde::Deserializer<'de>>(source: D) -> Result<$name, D::Error> {
                let word: String = ::serde::Deserialize::deserialize(source)?;
                Ok($name::from(word.as_str()))
            }
        }

        impl ::schemars::JsonSchema for $name {
            fn schema_name() -> ::std::borrow::Cow<'static, str> {
                stringify!($name).into()
            }

            fn json_schema(_: &mut ::schemars::SchemaGenerator) -> ::schemars::Schema {
                let description = [$($doc.trim()),+].join("\n");
                ::schemars::json_schema!({
                    "description": description,
                    "anyOf": [
                        { "type": "string", "enum": $name::WORDS },
                        { "type": "string", "description": "A word of another version." },
                    ],
                })
            }
        }
    };
}
