//! Lenient interpretations of a path, which services may apply after the proxy has routed it
//! strictly.
//!
//! A service may treat `%2F` and `\` as slashes, merge slashes, strip `;…`, or leave `..`
//! unresolved. None of these may bypass the guards of a route.

use super::matching::{decode, escaped};
use std::borrow::Cow;

const LONG_PATH_LEN: usize = 2_048;
const LONG_PATH_MAX_INTERPRETATIONS: usize = 12;

/// One combination of path handling rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Interpretation {
    parameters: Parameters,
    escapes: Escapes,
    /// A backslash is a slash.
    takes_backslashes: bool,
    /// Empty segments are dropped.
    merges: bool,
    /// `.` and `..` are resolved. Routers of many frameworks leave that to the client.
    resolves: bool,
}

/// The escapes that are decoded before a path is split.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Escapes {
    Unreserved,
    /// Including `%2F`.
    All,
    /// `%2E` is a name, which a following `..` removes.
    None,
}

/// `;` and what follows it in a segment (RFC 3986, 3.3).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Parameters {
    Kept,
    /// Cut off before escapes are decoded.
    CutAsSent,
    /// Cut off after escapes are decoded and backslashes replaced.
    CutDecoded,
}

impl Interpretation {
    /// Returns the interpretations that can give different results for `path`.
    pub(crate) fn all_of(path: &str) -> impl Iterator<Item = Interpretation> {
        let has = |wanted: u8| path.bytes().any(|byte| byte == wanted);
        let has_escape = has(b'%');
        let has_escaped = |wanted: u8| {
            let mut escapes = path.match_indices('%');
            has_escape && escapes.any(|(at, _)| escaped(&path[at..]) == Some(wanted))
        };
        let parameters: &[Parameters] = match (has(b';'), has_escaped(b';')) {
            (false, false) => &[Parameters::Kept],
            (true, _) if !has_escape && !has(b'\\') => &[Parameters::Kept, Parameters::CutAsSent],
            _ => &[Parameters::Kept, Parameters::CutAsSent, Parameters::CutDecoded],
        };
        let either = |is_so: bool| if is_so { &[false, true][..] } else { &[false][..] };
        let backslashes = either(has(b'\\') || has_escaped(b'\\'));
        let escapes: &[Escapes] = match (has_escape, has_escaped(b'.')) {
            (false, _) => &[Escapes::Unreserved],
            (true, false) => &[Escapes::Unreserved, Escapes::All],
            (true, true) => &[Escapes::Unreserved, Escapes::All, Escapes::None],
        };
        let resolves = if may_have_dot_dot(path) { &[true, false][..] } else { &[true][..] };
        let merges = either(is_ambiguous(path));
        parameters.iter().flat_map(move |parameters| {
            escapes.iter().flat_map(move |escapes| {
                backslashes.iter().flat_map(move |takes_backslashes| {
                    resolves.iter().flat_map(move |resolves| {
                        merges.iter().map(move |merges| Interpretation {
                            parameters: *parameters,
                            escapes: *escapes,
                            takes_backslashes: *takes_backslashes,
                            merges: *merges,
                            resolves: *resolves,
                        })
                    })
                })
            })
        })
    }

    /// Applies the interpretation. Returns `None` if the path escapes the root.
    pub(crate) fn read(self, path: &str) -> Option<String> {
        let mut text = Cow::Borrowed(path);
        if self.parameters == Parameters::CutAsSent {
            text = without_parameters(&text).into();
        }
        match self.escapes {
            Escapes::Unreserved => text = decode(&text).into(),
            Escapes::All => text = decode_all(&text).into(),
            Escapes::None => {}
        }
        if self.takes_backslashes {
            text = text.replace('\\', "/").into();
        }
        if self.parameters == Parameters::CutDecoded {
            text = without_parameters(&text).into();
        }
        let mut kept: Vec<&str> = Vec::new();
        for segment in text.split('/').skip(1) {
            match segment {
                "" if self.merges => {}
                "." if self.resolves => {}
                ".." if self.resolves => drop(kept.pop()?),
                _ => kept.push(segment),
            }
        }
        let read = format!("/{}", kept.join("/"));
        Some(if self.escapes == Escapes::None { decode(&read) } else { read })
    }
}

/// Returns true if services can interpret the path in different ways, apart from letter case.
pub(crate) fn is_ambiguous(path: &str) -> bool {
    let mut before = 0;
    path.bytes().any(|byte| {
        let is_empty_segment = byte == b'/' && before == b'/';
        before = byte;
        is_empty_segment || matches!(byte, b'%' | b';' | b'\\')
    })
}

/// Returns true if an ambiguous path escapes the root in any interpretation.
pub(crate) fn escapes_root(path: &str) -> bool {
    let escapes_root = |interpretation: Interpretation| interpretation.read(path).is_none();
    is_ambiguous(path) && may_have_dot_dot(path) && Interpretation::all_of(path).any(escapes_root)
}

/// Returns true if some interpretation could find `..` in the path.
pub(crate) fn may_have_dot_dot(path: &str) -> bool {
    path.contains("..") || path.contains("%2e") || path.contains("%2E")
}

/// Returns true if checking every interpretation would be too expensive. No legitimate path is both
/// this long and this ambiguous.
pub(crate) fn is_too_ambiguous(path: &str) -> bool {
    path.len() > LONG_PATH_LEN
        && Interpretation::all_of(path).nth(LONG_PATH_MAX_INTERPRETATIONS).is_some()
}

/// Returns true if the path contains an encoded NUL, at which some services truncate it.
pub(crate) fn has_nul(path: &str) -> bool {
    path.contains("%00")
}

/// Folds letter case as a case-insensitive service would.
pub(crate) fn folded(path: &str) -> String {
    if path.is_ascii() {
        return path.to_ascii_lowercase();
    }
    // Upper-casing first merges more letters, such as `ſ` and `s`.
    path.to_uppercase().to_lowercase()
}

fn without_parameters(path: &str) -> String {
    let names = path.split('/').map(|segment| segment.split(';').next().unwrap_or_default());
    names.collect::<Vec<_>>().join("/")
}

fn decode_all(path: &str) -> String {
    let mut bytes = Vec::with_capacity(path.len());
    let mut rest = path;
    while let Some(at) = rest.find('%') {
        bytes.extend_from_slice(&rest.as_bytes()[..at]);
        rest = &rest[at..];
        let (byte, taken) = escaped(rest).map_or((b'%', 1), |byte| (byte, 3));
        bytes.push(byte);
        rest = &rest[taken..];
    }
    bytes.extend_from_slice(rest.as_bytes());
    String::from_utf8_lossy(&bytes).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backslash_can_end_a_parameter() {
        let path = "/;\\admin";
        assert!(
            Interpretation::all_of(path)
                .any(|interpretation| interpretation.read(path).as_deref() == Some("/admin"))
        );
        assert!(escapes_root("/;\\.."));
    }

    #[test]
    fn an_escaped_dot_can_be_a_name() {
        let path = "/admin/%2E/../x";
        let mut readings =
            Interpretation::all_of(path).filter_map(|interpretation| interpretation.read(path));
        assert!(readings.any(|read| read == "/admin/x"));
    }
}
