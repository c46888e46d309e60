//! The pattern of `--grep`. Like grep, it searches a whole block and then finds the line around a
//! match, which is many times faster than a search in each line.

use regex_automata::Input;
use regex_automata::meta::Regex;
use regex_syntax::hir::{Class, ClassBytes, ClassBytesRange, ClassUnicode, ClassUnicodeRange};
use regex_syntax::hir::{Hir, HirKind, Look};
use std::sync::Arc;

/// Bound the memory that a caller's pattern takes.
const PATTERN_MAX_BYTES: usize = 16 << 10;
const AUTOMATON_MAX_BYTES: usize = 2 << 20;
const NESTING_MAX: u32 = 50;

/// A regular expression for the text of lines. As in the command line, `\d`, `\s`, `\w` and `\b`
/// are ASCII.
#[derive(Clone, Debug)]
pub struct LineFilter {
    /// Clones share the caches, which each clone of a `Regex` would have for itself.
    exact: Arc<Regex>,
    /// Has no anchors, because a time precedes each text in a block.
    unanchored: Arc<Regex>,
}

impl LineFilter {
    /// # Errors
    /// Says why the pattern is invalid or too large.
    pub fn new(pattern: &str) -> Result<LineFilter, String> {
        if pattern.len() > PATTERN_MAX_BYTES {
            return Err(format!("the pattern is longer than {PATTERN_MAX_BYTES} bytes"));
        }
        let mut parser = regex_syntax::ParserBuilder::new().nest_limit(NESTING_MAX).build();
        let parsed = parser.parse(&ascii_classes(pattern)).map_err(|error| error.to_string())?;
        let compile = |anchor: fn(Look) -> Hir| {
            Regex::builder()
                .configure(Regex::config().nfa_size_limit(Some(AUTOMATON_MAX_BYTES)))
                .build_from_hir(&within_line(&parsed, anchor))
                .map(Arc::new)
                .map_err(|_| "the pattern is too large; use fewer repetitions".to_owned())
        };
        Ok(LineFilter { exact: compile(ascii_anchor)?, unanchored: compile(|_| Hir::empty())? })
    }

    pub fn is_match(&self, text: &str) -> bool {
        self.matches_bytes(text.as_bytes())
    }

    pub(super) fn matches_bytes(&self, text: &[u8]) -> bool {
        self.exact.is_match(text)
    }

    /// Returns `lines` from the first one that may match.
    pub(super) fn skip_to_candidate<'a>(&self, lines: &'a [u8]) -> &'a [u8] {
        let Some(end) = self.unanchored.search_half(&Input::new(lines).earliest(true)) else {
            return &[];
        };
        let line_break = memchr::memrchr(b'\n', &lines[..end.offset()]);
        &lines[line_break.map_or(0, |offset| offset + 1)..]
    }
}

/// Spells out the Perl classes, which the parser would take from Unicode.
fn ascii_classes(pattern: &str) -> String {
    let mut spelled = String::new();
    let mut characters = pattern.chars();
    while let Some(character) = characters.next() {
        let escaped = if character == '\\' { characters.next() } else { None };
        match escaped {
            Some('d') => spelled.push_str("[[:digit:]]"),
            Some('D') => spelled.push_str("[[:^digit:]]"),
            Some('s') => spelled.push_str("[[:space:]]"),
            Some('S') => spelled.push_str("[[:^space:]]"),
            Some('w') => spelled.push_str("[[:word:]]"),
            Some('W') => spelled.push_str("[[:^word:]]"),
            Some(other) => spelled.extend([character, other]),
            None => spelled.push(character),
        }
    }
    spelled
}

fn ascii_anchor(anchor: Look) -> Hir {
    Hir::look(match anchor {
        Look::WordUnicode => Look::WordAscii,
        Look::WordUnicodeNegate => Look::WordAsciiNegate,
        Look::WordStartUnicode => Look::WordStartAscii,
        Look::WordEndUnicode => Look::WordEndAscii,
        Look::WordStartHalfUnicode => Look::WordStartHalfAscii,
        Look::WordEndHalfUnicode => Look::WordEndHalfAscii,
        other => other,
    })
}

/// Returns an expression that matches no line break, with each anchor replaced.
fn within_line(expression: &Hir, anchor: fn(Look) -> Hir) -> Hir {
    let each = |parts: &[Hir]| parts.iter().map(|part| within_line(part, anchor)).collect();
    match expression.kind() {
        HirKind::Literal(literal) if literal.0.contains(&b'\n') => Hir::fail(),
        HirKind::Empty | HirKind::Literal(_) => expression.clone(),
        HirKind::Class(class) => Hir::class(without_line_break(class.clone())),
        HirKind::Look(look) => anchor(*look),
        HirKind::Repetition(repeated) => {
            Hir::repetition(repeated.with(within_line(&repeated.sub, anchor)))
        }
        HirKind::Capture(group) => within_line(&group.sub, anchor),
        HirKind::Concat(parts) => Hir::concat(each(parts)),
        HirKind::Alternation(parts) => Hir::alternation(each(parts)),
    }
}

fn without_line_break(mut class: Class) -> Class {
    match &mut class {
        Class::Unicode(set) => {
            set.difference(&ClassUnicode::new([ClassUnicodeRange::new('\n', '\n')]));
        }
        Class::Bytes(set) => set.difference(&ClassBytes::new([ClassBytesRange::new(b'\n', b'\n')])),
    }
    class
}
