//! Validates route paths and percent-encodes them to match request paths.

use crate::Reason;
use crate::compile::decode::context::{Context, Item};
use jaco_model::spec::RouteOptions;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

/// Decodes an absolute path prefix without a query or `..`. `/` becomes the empty prefix, which
/// matches every path, unless the match is exact.
pub(crate) fn decode(cx: &mut Context, item: &Item<'_>, options: &RouteOptions) -> Option<String> {
    let text = item.text(cx)?;
    let rule = if !text.is_empty() && !text.starts_with('/') {
        Some("must start with /")
    } else if text.contains(['?', '#']) {
        Some("must not contain ? or #")
    } else if text.split('/').any(|part| part == "..") {
        Some("must not contain ..")
    } else {
        None
    };
    if let Some(rule) = rule {
        return cx.reject(&item.location, Reason::Format, format!("a path {rule}, got \"{text}\""));
    }
    if text.contains('*') {
        let message = "a path is a prefix and * is not a wildcard: /api matches /api and \
                       everything below it";
        cx.warn(&item.location, message);
    }
    let keeps_slash = options.matches_exactly || (options.matches_characters && text != "/");
    Some(encoded(if keeps_slash { text } else { text.trim_end_matches('/') }))
}

/// Percent-encodes `text` as browsers do (WHATWG URL, path percent-encode set). Existing escapes
/// are kept.
pub(crate) fn encoded(text: &str) -> String {
    const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'<').add(b'>').add(b'`');
    utf8_percent_encode(text, ESCAPED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_encoded_as_browsers_do() {
        for (written, sent) in [
            ("/api/v1", "/api/v1"),
            ("/café", "/caf%C3%A9"),
            ("/caf%C3%A9", "/caf%C3%A9"),
            ("/my files", "/my%20files"),
            ("/@a;b=c:d+e~f", "/@a;b=c:d+e~f"),
        ] {
            assert_eq!(encoded(written), sent);
        }
    }
}
