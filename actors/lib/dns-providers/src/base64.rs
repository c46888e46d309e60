//! Lenient base64 decoding (RFC 4648) of user-supplied keys, in the standard or URL-safe alphabet.

use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::general_purpose::{GeneralPurpose, NO_PAD};

/// Decodes text with or without padding. Returns `None` if it is not base64.
pub fn decode(text: &str) -> Option<Vec<u8>> {
    // Padding and the unused bits of the last digit are ignored.
    let digits = text.trim_end_matches('=').replace('-', "+").replace('_', "/");
    let config = NO_PAD.with_decode_allow_trailing_bits(true);
    GeneralPurpose::new(&STANDARD, config).decode(digits).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_alphabets_are_read() {
        assert_eq!(decode("Zm9vYmE="), Some(b"fooba".to_vec()));
        assert_eq!(decode("Zm9vYg"), Some(b"foob".to_vec()));
        for text in ["Zm9v+/8=", "Zm9v-_8"] {
            assert_eq!(decode(text), Some(b"foo\xfb\xff".to_vec()));
        }
        for text in ["Z", "Zm9v!", "Zm 9v"] {
            assert_eq!(decode(text), None, "{text}");
        }
    }
}
