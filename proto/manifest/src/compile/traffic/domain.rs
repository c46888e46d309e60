//! Validates route domains and converts them to the ASCII form that the proxy compares with `Host`.
//!
//! Internationalised names follow UTS 46 without transitional mappings, as browsers do.

use crate::Reason;
use crate::compile::decode::context::{Context, Item};
use idna::AsciiDenyList;
use jaco_model::name::ANY_HOST;
use std::borrow::Cow;
use std::net::IpAddr;

/// Maximum length of a label in bytes (RFC 1035, 2.3.4).
const LABEL_MAX: usize = 63;

/// Decodes a hostname, `*.<hostname>` or `*` to lower-case ASCII without a trailing dot.
pub(crate) fn decode(cx: &mut Context, item: &Item<'_>) -> Option<String> {
    let text = item.non_blank(cx)?;
    match parse(&text) {
        Ok(domain) => Some(domain),
        Err(error) => {
            let message = format!("\"{text}\" is not a valid domain: {error}");
            cx.reject(&item.location, Reason::Format, message)
        }
    }
}

fn parse(text: &str) -> Result<String, Cow<'static, str>> {
    let lower = text.to_ascii_lowercase();
    if lower.contains("://") {
        return Err("remove the scheme".into());
    }
    if lower.contains('/') {
        return Err("move the path to the path key".into());
    }
    let ascii =
        ascii(&lower).ok_or("it contains characters that are not allowed in domain names")?;
    let domain = ascii.trim_end_matches('.');
    if domain.parse::<IpAddr>().is_ok() {
        return Err("an IP address cannot get a certificate".into());
    }
    if domain.contains(':') {
        return Err("remove the port".into());
    }
    if domain == ANY_HOST {
        return Ok(domain.to_owned());
    }
    let bare = domain.strip_prefix("*.").unwrap_or(domain);
    if bare.contains('*') {
        return Err("only the leftmost label may be a wildcard".into());
    }
    let length = bare.len();
    if length > 253 {
        return Err(format!("it is longer than 253 characters ({length})").into());
    }
    if let Some(error) = bare.split('.').find_map(|label| label_error(label, lower.is_ascii())) {
        return Err(error);
    }
    if !bare.contains('.') {
        return Err("it needs at least two labels".into());
    }
    Ok(domain.to_owned())
}

fn label_error(label: &str, was_ascii: bool) -> Option<Cow<'static, str>> {
    let is_legal = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    if label.is_empty() {
        return Some("it has an empty label; remove the extra dot".into());
    }
    if label.len() > LABEL_MAX && !was_ascii {
        let length = label.len();
        return Some(
            format!("the ASCII form of a label has {length} characters; the limit is 63").into(),
        );
    }
    let is_label = label.len() <= LABEL_MAX
        && label.chars().all(is_legal)
        && !label.starts_with('-')
        && !label.ends_with('-');
    (!is_label).then_some("each label must have 1 to 63 letters, digits or dashes".into())
}

/// Converts a hostname to ASCII (Punycode); ASCII input is returned unchanged. Returns `None` if it
/// contains characters that UTS 46 forbids.
pub(crate) fn ascii(host: &str) -> Option<Cow<'_, str>> {
    if host.is_ascii() {
        return Some(host.into());
    }
    // Strip the wildcard, which would violate the bidi rule for right-to-left names.
    let (star, bare) = host.strip_prefix("*.").map_or(("", host), |bare| ("*.", bare));
    let ascii = idna::domain_to_ascii_cow(bare.as_bytes(), AsciiDenyList::EMPTY).ok()?;
    Some(format!("{star}{ascii}").into())
}

/// Formats a domain for messages. Internationalised names are shown in both Unicode and ASCII.
pub(crate) fn display(domain: &str) -> Cow<'_, str> {
    let (star, bare) = domain.strip_prefix("*.").map_or(("", domain), |bare| ("*.", bare));
    match idna::domain_to_unicode(bare) {
        (unicode, Ok(())) if unicode != bare => format!("{star}{unicode} ({domain})").into(),
        _ => domain.into(),
    }
}

/// Returns the reason why no CA would issue a certificate for the domain, if any.
pub(crate) fn certificate_blocker(domain: &str) -> Option<&'static str> {
    let bare = domain.strip_prefix("*.").unwrap_or(domain);
    if bare.contains('_') {
        Some("certificate names cannot contain _")
    } else if idna::domain_to_ascii_cow(bare.as_bytes(), AsciiDenyList::EMPTY).is_err() {
        Some("a label starts with xn-- but is not valid Punycode")
    } else if bare.rsplit('.').next().is_some_and(|last| last.bytes().all(|b| b.is_ascii_digit())) {
        Some("the last label is a number, so browsers treat the name as an IP address")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_become_what_browsers_send() {
        let long = format!("{}.example", "ü".repeat(60));
        for (written, domain) in [
            ("Shop.Example.com.", Ok("shop.example.com")),
            ("Bücher.example", Ok("xn--bcher-kva.example")),
            ("straße.example", Ok("xn--strae-oqa.example")),
            ("ΒΌΛΟΣ.example", Ok("xn--nxasmq6b.example")),
            ("*.bücher.example", Ok("*.xn--bcher-kva.example")),
            ("*.שלום.example", Ok("*.xn--9dbne9b.example")),
            ("例え。テスト", Ok("xn--r8jz45g.xn--zckzah")),
            ("xn--bcher-kva.example", Ok("xn--bcher-kva.example")),
            ("my_app.example.com", Ok("my_app.example.com")),
            ("*", Ok("*")),
            ("example.com..", Ok("example.com")),
            ("example..com", Err("empty label")),
            (".example.com", Err("empty label")),
            (".", Err("empty label")),
            ("bücher..example", Err("empty label")),
            ("bü cher.example", Err("letters, digits or dashes")),
            ("bücher.example/x", Err("path")),
            ("b\u{fffd}.example", Err("characters")),
            ("１９２.0.2.1", Err("address")),
            (&long, Err("the limit is 63")),
        ] {
            match (parse(written), domain) {
                (Ok(found), Ok(domain)) => assert_eq!(found, domain, "{written}"),
                (Err(error), Err(part)) => assert!(error.contains(part), "{written}: {error}"),
                (found, _) => panic!("{written}: {found:?}"),
            }
        }
    }

    #[test]
    fn messages_show_both_forms() {
        assert_eq!(
            display("*.xn--bcher-kva.example"),
            "*.bücher.example (*.xn--bcher-kva.example)"
        );
        assert_eq!(display("shop.example.com"), "shop.example.com");
        assert_eq!(display("xn--a.example"), "xn--a.example");
    }

    #[test]
    fn names_without_certificates_are_known() {
        for (domain, part) in [
            ("my_app.example.com", Some("_")),
            ("*.my_app.example.com", Some("_")),
            ("xn--a.example.com", Some("xn--")),
            ("shop.123", Some("number")),
            ("xn--bcher-kva.example", None),
            ("*.example.com", None),
            ("a--b.r3---sn.example.com", None),
        ] {
            let found = certificate_blocker(domain);
            assert_eq!(found.is_some(), part.is_some(), "{domain}: {found:?}");
            assert!(found.unwrap_or_default().contains(part.unwrap_or_default()), "{domain}");
        }
    }
}
