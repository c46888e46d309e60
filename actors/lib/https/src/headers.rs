//! Reads the headers that a user adds to the requests of a webhook.

use hyper::HeaderMap;
use hyper::header::{HeaderName, HeaderValue};

/// Parses one `Name: value` header per line, besides comments. Errors do not quote the text, which
/// is secret.
pub fn read_headers(text: &str) -> Result<HeaderMap, String> {
    let mut headers = HeaderMap::new();
    for (number, line) in jaco_text::lines(text) {
        let invalid = || format!("header line {number} is not `Name: value`");
        let (name, value) = line.split_once(':').ok_or_else(invalid)?;
        let name: HeaderName = name.trim().parse().map_err(|_| invalid())?;
        let mut value: HeaderValue = value.trim().parse().map_err(|_| invalid())?;
        value.set_sensitive(true);
        headers.append(name, value);
    }
    Ok(headers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_are_lines_and_never_shown() {
        let headers =
            read_headers("\u{feff}Authorization: Bearer x:y\n\n# old\n X-Key:  1 \n").unwrap();
        assert_eq!(headers["authorization"], "Bearer x:y");
        assert_eq!(headers["x-key"], "1");
        assert!(!format!("{headers:?}").contains("x:y"));
        let error = read_headers("A: b\nsecret-without-colon").unwrap_err();
        assert_eq!(error, "header line 2 is not `Name: value`");
    }
}
