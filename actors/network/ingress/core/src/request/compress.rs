//! Rules for compressing responses (RFC 9110, 8.4, 8.8 and 12.5.3).

/// Smaller bodies are not worth compressing.
const MIN_LENGTH: u64 = 1024;

/// The parts of a response head that decide on compression. Absent headers are empty.
#[derive(Clone, Copy, Debug, Default)]
pub struct ResponseInfo<'a> {
    pub status: u16,
    /// `Content-Type`.
    pub content_type: &'a str,
    /// `Content-Encoding`.
    pub encoding: &'a str,
    /// `Cache-Control`.
    pub cache_control: &'a str,
    /// True if the response has a `Content-Range`.
    pub is_range: bool,
    /// Body length in bytes, if known.
    pub length: Option<u64>,
}

/// Returns true if the response should be compressed for clients that accept gzip.
pub fn should_compress(info: &ResponseInfo<'_>) -> bool {
    let has_body = info.status >= 200 && ![204, 205, 206, 304].contains(&info.status);
    let is_plain = info.encoding.is_empty() || info.encoding.eq_ignore_ascii_case("identity");
    let mut directives = info.cache_control.split(',').map(str::trim);
    has_body
        && is_plain
        && !info.is_range
        && info.length.is_none_or(|length| length >= MIN_LENGTH)
        && !directives.any(|directive| directive.eq_ignore_ascii_case("no-transform"))
        && is_text(info.content_type)
}

/// Returns true for textual media types, except streams whose messages must not be delayed.
fn is_text(content_type: &str) -> bool {
    let content_type =
        content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    match content_type.as_str() {
        "text/event-stream" => false,
        "application/json"
        | "application/javascript"
        | "application/x-javascript"
        | "application/ecmascript"
        | "application/xml"
        | "application/toml"
        | "application/yaml" => true,
        _ if content_type.starts_with("application/grpc") => false,
        _ => {
            content_type.starts_with("text/")
                || content_type.ends_with("+json")
                || content_type.ends_with("+xml")
        }
    }
}

/// Returns true if the `Accept-Encoding` values allow gzip.
pub fn accepts_gzip<'a>(values: impl IntoIterator<Item = &'a str>) -> bool {
    let mut named = None;
    let mut any = None;
    for coding in values.into_iter().flat_map(|value| value.split(',')) {
        let mut parts = coding.split(';').map(str::trim);
        let name = parts.next().unwrap_or_default();
        let weight = parts.find_map(|part| part.strip_prefix("q=").or(part.strip_prefix("Q=")));
        // A weight is positive if it has a non-zero digit.
        let is_wanted =
            weight.is_none_or(|weight| weight.bytes().any(|digit| (b'1'..=b'9').contains(&digit)));
        if name.eq_ignore_ascii_case("gzip") || name.eq_ignore_ascii_case("x-gzip") {
            named = Some(is_wanted);
        } else if name == "*" {
            any = Some(is_wanted);
        }
    }
    named.or(any).unwrap_or(false)
}

/// Returns true if the `Vary` values already cover `Accept-Encoding`.
pub fn varies<'a>(values: impl IntoIterator<Item = &'a str>) -> bool {
    let mut names = values.into_iter().flat_map(|value| value.split(',')).map(str::trim);
    names.any(|name| name == "*" || name.eq_ignore_ascii_case("accept-encoding"))
}

/// Returns the weak form of an ETag, because compression changes the bytes but not the content.
/// Returns `None` if the ETag is already weak.
pub fn weak_etag(tag: &str) -> Option<String> {
    (!tag.starts_with("W/")).then(|| format!("W/{tag}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_non_streaming_text_is_compressed() {
        let page = ResponseInfo {
            status: 200,
            content_type: "text/html; charset=utf-8",
            ..ResponseInfo::default()
        };
        let long = |content_type| ResponseInfo { content_type, length: Some(MIN_LENGTH), ..page };
        for info in [page, long("application/json"), long("image/svg+xml"), long("Text/CSS")] {
            assert!(should_compress(&info), "{info:?}");
        }
        for info in [
            ResponseInfo { length: Some(MIN_LENGTH - 1), ..page },
            ResponseInfo { status: 304, ..page },
            ResponseInfo { status: 206, ..page },
            ResponseInfo { is_range: true, ..page },
            ResponseInfo { encoding: "br", ..page },
            ResponseInfo { cache_control: "max-age=1, No-Transform", ..page },
            ResponseInfo { content_type: "text/event-stream", ..page },
            ResponseInfo { content_type: "application/grpc+json", ..page },
            ResponseInfo { content_type: "application/x-ndjson", ..page },
            ResponseInfo { content_type: "image/png", ..page },
            ResponseInfo { content_type: "", ..page },
        ] {
            assert!(!should_compress(&info), "{info:?}");
        }
    }

    #[test]
    fn accept_encoding_is_parsed() {
        for (value, wanted) in [
            ("gzip", true),
            ("deflate, GZIP;q=0.5", true),
            ("br;q=1.0, *;q=0.1", true),
            ("gzip;q=0", false),
            ("gzip; q=0.000, *", false),
            ("*;q=0", false),
            ("br", false),
            ("", false),
        ] {
            assert_eq!(accepts_gzip([value]), wanted, "{value}");
        }
        assert!(accepts_gzip(["br", "gzip"]));
        assert!(varies(["Cookie, Accept-Encoding"]) && varies(["*"]) && !varies(["Cookie"]));
        assert_eq!(weak_etag("\"a\"").as_deref(), Some("W/\"a\""));
        assert_eq!(weak_etag("W/\"a\""), None);
    }
}
