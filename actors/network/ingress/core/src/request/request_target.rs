//! Validation and percent-encoding of request targets.
//!
//! "Raw" bytes are those that RFC 3986, 2 forbids but scripts send: quotes, angle brackets,
//! backticks and non-ASCII. They are encoded before parsing, so that routing uses the same text
//! that the service receives.

use std::fmt::Write;
use std::net::Ipv6Addr;

/// Classification of a byte in a request target. The values are bit flags.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
enum Class {
    Plain = 0,
    Raw = 1,
    /// Space and control characters, which would end the target or the line.
    Illegal = 2,
}

static CLASSES: [Class; 256] = {
    let mut classes = [Class::Plain; 256];
    let mut byte = 0;
    while byte < 256 {
        classes[byte] = match byte as u8 {
            0..=b' ' | 0x7f => Class::Illegal,
            b'"' | b'<' | b'>' | b'`' | 0x80.. => Class::Raw,
            _ => Class::Plain,
        };
        byte += 1;
    }
    classes
};

/// Counts the bytes that need percent-encoding. Returns `None` if the target has illegal bytes.
pub fn raw_bytes(target: &[u8]) -> Option<usize> {
    let seen = target.iter().fold(0, |seen, byte| seen | CLASSES[usize::from(*byte)] as u8);
    match seen {
        0 => Some(0),
        1 => Some(target.iter().filter(|byte| is_raw(**byte)).count()),
        _ => None,
    }
}

/// Percent-encodes the raw bytes of a target.
pub fn escaped(target: &[u8]) -> String {
    let mut text = String::with_capacity(target.len() + 16);
    for byte in target {
        if is_raw(*byte) {
            // Writing to a `String` cannot fail.
            let _ = write!(text, "%{byte:02X}");
        } else {
            text.push(char::from(*byte));
        }
    }
    text
}

/// Returns true if the byte needs percent-encoding.
pub(crate) fn is_raw(byte: u8) -> bool {
    CLASSES[usize::from(byte)] == Class::Raw
}

/// Returns true if the target has one of the forms of RFC 9112, 3.2. The path is not checked.
pub fn is_target(target: &[u8]) -> bool {
    if target.starts_with(b"/") || target == b"*" {
        return true;
    }
    let Some(colon) = target.windows(3).position(|bytes| bytes == b"://") else {
        return is_authority(target);
    };
    let scheme = &target[..colon];
    let rest = &target[colon + 3..];
    let path = rest.iter().position(|byte| *byte == b'/').unwrap_or(rest.len());
    let is_scheme = [&b"http"[..], b"https"].iter().any(|name| scheme.eq_ignore_ascii_case(name));
    is_scheme && is_authority(&rest[..path])
}

/// Returns true for a host with an optional port and no userinfo (RFC 9110, 4.2.4).
fn is_authority(text: &[u8]) -> bool {
    let Ok(text) = std::str::from_utf8(text) else { return false };
    let (is_host, port) = match text.strip_prefix('[').map(|text| text.split_once(']')) {
        Some(Some((address, port))) => (address.parse::<Ipv6Addr>().is_ok(), port),
        Some(None) => return false,
        None => {
            let (name, port) = text.split_at(text.find(':').unwrap_or(text.len()));
            let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
            (!name.is_empty() && name.bytes().all(is_legal), port)
        }
    };
    let digits = port.strip_prefix(':').unwrap_or(port);
    is_host
        && digits.bytes().all(|byte| byte.is_ascii_digit())
        && (port != digits || port.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn raw_bytes_become_escapes_and_the_rest_stays() {
        for (raw, count, wanted) in [
            (&b"/series?match[]=up{job=\"x\"}"[..], 2, "/series?match[]=up{job=%22x%22}"),
            (b"/<a>/`b`?c=<d>", 6, "/%3Ca%3E/%60b%60?c=%3Cd%3E"),
            (b"/caf\xe9", 1, "/caf%E9"),
            ("/käse".as_bytes(), 2, "/k%C3%A4se"),
            (b"/%22%2e%zz|^\\'~#", 0, "/%22%2e%zz|^\\'~#"),
        ] {
            assert_eq!((raw_bytes(raw), escaped(raw).as_str()), (Some(count), wanted));
        }
    }

    #[test]
    fn a_target_has_one_of_four_forms() {
        for good in [
            "/",
            "/a?b#c",
            "//",
            "*",
            "a.test",
            "a_b.test:443",
            "a:",
            "[::1]",
            "[::1]:80",
            "http://a.test",
            "HTTPS://a.test:80/a://b?c",
            "http://[fe80::1]:8080/",
            "http://a.test/\"",
        ] {
            assert!(is_target(good.as_bytes()), "{good}");
        }
        for bad in [
            "",
            "?a",
            "#a",
            "**",
            "a/b",
            "a:b",
            "a:1:2",
            ":80",
            "http://",
            "http:///",
            "://a",
            "ftp://a/",
            "http://a?b",
            "http://x@a/",
            "http://a%41/",
            "[::1",
            "[::1]80",
            "[a]",
            "<a>",
            "http://\u{e4}/",
            "http://a:x/",
        ] {
            assert!(!is_target(bad.as_bytes()), "{bad}");
        }
    }

    #[test]
    fn blanks_and_control_characters_are_never_legal() {
        for byte in (0..=b' ').chain([0x7f]) {
            assert_eq!(raw_bytes(&[b'/', b'"', byte, b'a']), None, "{byte:#x}");
        }
    }
}
