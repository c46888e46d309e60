//! The position of a span in its trace, in the `traceparent` format of W3C Trace Context.

use std::fmt;

/// A span that other spans can name as their parent. Neither id is zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TraceContext {
    pub trace_id: [u8; 16],
    pub span_id: [u8; 8],
    /// True if the sender records the trace.
    pub is_sampled: bool,
}

impl TraceContext {
    /// The name of the HTTP header.
    pub const HEADER: &str = "traceparent";

    /// Parses a `traceparent`. The standard requires that an invalid one is ignored.
    pub fn parse(text: &str) -> Option<TraceContext> {
        let mut fields = text.split('-');
        let mut next = |digits: usize| {
            let is_hex = |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
            let field =
                fields.next().filter(|field| field.len() == digits && field.bytes().all(is_hex))?;
            u128::from_str_radix(field, 16).ok()
        };
        let version = next(2)?;
        let trace_id = next(32)?;
        let span_id = next(16)?;
        let flags = next(2)?;
        // Later versions may append fields.
        let is_complete = version != 0 || fields.next().is_none();
        (is_complete && version != 0xff && trace_id != 0 && span_id != 0).then_some(TraceContext {
            trace_id: trace_id.to_be_bytes(),
            span_id: u64::try_from(span_id).ok()?.to_be_bytes(),
            is_sampled: flags & 1 == 1,
        })
    }
}

impl fmt::Display for TraceContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let trace = u128::from_be_bytes(self.trace_id);
        let span = u64::from_be_bytes(self.span_id);
        write!(f, "00-{trace:032x}-{span:016x}-0{}", u8::from(self.is_sampled))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDS: &str = "0af7651916cd43dd8448eb211c80319c-00f067aa0ba902b7";

    #[test]
    fn a_header_is_written_as_version_zero() {
        let rewritten = |text: String| TraceContext::parse(&text).unwrap().to_string();
        assert_eq!(rewritten(format!("00-{IDS}-01")), format!("00-{IDS}-01"));
        assert_eq!(rewritten(format!("00-{IDS}-02")), format!("00-{IDS}-00"));
        assert_eq!(rewritten(format!("cc-{IDS}-03-more")), format!("00-{IDS}-01"));
    }

    #[test]
    fn invalid_headers_are_ignored() {
        for text in [
            String::new(),
            format!("00-{IDS}"),
            format!("00-{IDS}-01-more"),
            format!("00-{IDS}-+1"),
            format!("ff-{IDS}-01"),
            format!("00-{}-01", IDS.to_uppercase()),
            format!("00-{:032}-00f067aa0ba902b7-01", 0),
            format!("00-0af7651916cd43dd8448eb211c80319c-{:016}-01", 0),
        ] {
            assert_eq!(TraceContext::parse(&text), None, "{text}");
        }
    }
}
