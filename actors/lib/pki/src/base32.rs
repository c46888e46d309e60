//! Lowercase RFC 4648 base32 without padding, used in tokens.

use data_encoding::BASE32_NOPAD;

pub fn encode(bytes: &[u8]) -> String {
    BASE32_NOPAD.encode(bytes).to_ascii_lowercase()
}

/// Decodes exactly `N` bytes, and only from the text that [`encode`] returns for them.
pub fn decode<const N: usize>(text: &str) -> Option<[u8; N]> {
    let bytes = BASE32_NOPAD.decode(text.to_ascii_uppercase().as_bytes()).ok()?;
    (encode(&bytes) == text).then_some(bytes)?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_those_of_rfc_4648() {
        for (plain, text) in [
            (&b""[..], ""),
            (b"f", "my"),
            (b"fo", "mzxq"),
            (b"foo", "mzxw6"),
            (b"foob", "mzxw6yq"),
            (b"fooba", "mzxw6ytb"),
            (b"foobar", "mzxw6ytboi"),
        ] {
            assert_eq!(encode(plain), text);
        }
        assert_eq!(decode::<6>("mzxw6ytboi"), Some(*b"foobar"));
    }

    #[test]
    fn other_texts_of_the_same_bytes_are_rejected() {
        assert_eq!(decode::<1>("my"), Some(*b"f"));
        for text in ["mz", "MY", "m1", "m", "myy", "m=", "mä"] {
            assert_eq!(decode::<1>(text), None, "{text}");
        }
    }
}
