//! Parses Traefik router rules (v2 and v3) into disjunctive normal form over host and path.
//!
//! Other matchers and negations are treated as true, so the terms match a superset of the requests
//! that the rule matches.

const DEPTH_MAX: usize = 16;
const TERMS_MAX: usize = 100;
const LENGTH_MAX: usize = 8 << 10;

/// Matches requests by an optional host and a path.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Term<'r> {
    pub(super) host: Option<&'r str>,
    pub(super) path: &'r str,
    /// True if `path` is the whole path instead of a prefix.
    pub(super) is_exact: bool,
    /// An unsupported part of the rule that narrows the match further.
    pub(super) unknown: Option<&'r str>,
}

/// Returns the alternatives of a rule. An invalid rule yields one term that matches everything.
pub(super) fn parse(rule: &str) -> Vec<Term<'_>> {
    let mut parser = Parser(rule);
    if rule.len() <= LENGTH_MAX
        && let Some(terms) = parser.or_expression(0)
        && parser.0.trim().is_empty()
    {
        return terms;
    }
    everything("the syntax")
}

fn everything(unknown: &str) -> Vec<Term<'_>> {
    vec![Term { unknown: Some(unknown), ..Term::default() }]
}

impl<'r> Term<'r> {
    /// Returns the intersection of two terms, or `None` if it is empty.
    fn and(self, other: Term<'r>) -> Option<Term<'r>> {
        let (short, long) =
            if self.path.len() < other.path.len() { (self, other) } else { (other, self) };
        let is_one_host = self.host.zip(other.host).is_none_or(|(a, b)| a.eq_ignore_ascii_case(b));
        let literal = short.path.split('{').next().unwrap_or_default();
        let has_pattern = (literal != short.path).then_some(short.path);
        let is_equal = short.path == long.path;
        let is_within = long.path.starts_with(literal)
            && (is_equal || !short.is_exact || has_pattern.is_some());
        (is_one_host && (is_within || long.path.contains('{'))).then_some(Term {
            host: self.host.or(other.host),
            path: long.path,
            is_exact: long.is_exact || (is_equal && short.is_exact),
            unknown: self.unknown.or(other.unknown).or(has_pattern),
        })
    }
}

/// A recursive descent parser over the remaining input.
struct Parser<'r>(&'r str);

impl<'r> Parser<'r> {
    fn or_expression(&mut self, depth: usize) -> Option<Vec<Term<'r>>> {
        let mut terms = self.and_expression(depth)?;
        while terms.len() <= TERMS_MAX && self.eat("||") {
            terms.extend(self.and_expression(depth)?);
        }
        (terms.len() <= TERMS_MAX).then_some(terms)
    }

    fn and_expression(&mut self, depth: usize) -> Option<Vec<Term<'r>>> {
        let mut terms = self.operand(depth)?;
        while terms.len() <= TERMS_MAX && self.eat("&&") {
            let more = self.operand(depth)?;
            terms = terms.iter().flat_map(|a| more.iter().filter_map(|b| a.and(*b))).collect();
        }
        Some(terms)
    }

    fn operand(&mut self, depth: usize) -> Option<Vec<Term<'r>>> {
        if depth > DEPTH_MAX {
            return None;
        }
        if self.eat("!") {
            return self.operand(depth + 1).map(|_| everything("!"));
        }
        if self.eat("(") {
            let terms = self.or_expression(depth + 1)?;
            return self.eat(")").then_some(terms);
        }
        let name = self.until("(")?.trim();
        let mut terms = Vec::new();
        while terms.is_empty() || self.eat(",") {
            let quote = ["`", "\""].into_iter().find(|quote| self.eat(quote))?;
            terms.push(matcher(name, self.until(quote)?));
        }
        self.eat(")").then_some(terms)
    }

    fn eat(&mut self, token: &str) -> bool {
        self.0.trim_start().strip_prefix(token).map(|rest| self.0 = rest).is_some()
    }

    fn until(&mut self, end: &str) -> Option<&'r str> {
        let (text, rest) = self.0.split_once(end)?;
        self.0 = rest;
        Some(text)
    }
}

fn matcher<'r>(name: &'r str, value: &'r str) -> Term<'r> {
    let any = Term::default();
    match name.to_ascii_lowercase().as_str() {
        "host" | "hostheader" if !value.contains('*') => Term { host: Some(value), ..any },
        "pathprefix" => Term { path: value, ..any },
        "path" => Term { path: value, is_exact: true, ..any },
        _ => Term { unknown: Some(name), ..any },
    }
}
