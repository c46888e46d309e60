//! Path lookup in the routes of one host.
//!
//! Guards are route options that can block a request, such as a password or an IP list. They also
//! apply to alternative spellings of the route's path.

use crate::name_index::{NameIndex, Named};
use crate::request::path_interpretations::{
    Interpretation, escapes_root, folded, is_ambiguous, may_have_dot_dot,
};
use crate::table::Route;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::slice;
use std::sync::Arc;

/// Routes of one host, the empty path being the catch-all.
#[derive(Clone, Debug, Default)]
pub struct HostRoutes {
    by_path: NameIndex<Arc<Route>>,
    /// Routes that match by string prefix instead of by segment, longest path first.
    by_characters: Vec<Arc<Route>>,
    /// Routes whose path is not a prefix.
    exact: Vec<Arc<Route>>,
    /// `None` if no guard could be bypassed through another route.
    spellings: Option<Box<Spellings>>,
}

/// Index for matching alternative spellings of a prefix.
#[derive(Clone, Debug, Default)]
struct Spellings {
    /// Routes by case-folded path.
    by_folded_path: NameIndex<CaseVariants>,
    /// Routes whose own path is ambiguous or matches by string prefix.
    ambiguous: Vec<Arc<Route>>,
    /// True if any route's path has an upper-case letter.
    has_uppercase: bool,
}

/// Routes whose paths differ only in case.
#[derive(Clone, Debug)]
struct CaseVariants {
    path: String,
    routes: Vec<Arc<Route>>,
}

impl Named for CaseVariants {
    fn name(&self) -> &str {
        &self.path
    }
}

/// The path escapes the root in one of its interpretations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EscapesRoot;

impl HostRoutes {
    /// Looks up a route by its exact path.
    pub fn get(&self, path: &str) -> Option<&Arc<Route>> {
        self.by_path.get(path)
    }

    /// Returns the route for exactly the normalised `path`, or else for its longest prefix.
    pub fn best(&self, path: &str) -> Option<&Arc<Route>> {
        self.exact.iter().find(|route| route.spec.path == path).or_else(|| self.prefix(path))
    }

    fn prefix(&self, path: &str) -> Option<&Arc<Route>> {
        let mut whole = self.by_path.prefix(path);
        while let Some(exact) = whole.filter(|route| route.spec.options.matches_exactly) {
            let parent = exact.spec.path.rsplit_once('/');
            whole = parent.and_then(|(parent, _)| self.by_path.prefix(parent));
        }
        let partial = self.by_characters.iter().find(|route| path.starts_with(&route.spec.path));
        let Some(partial) = partial else { return whole };
        whole.filter(|whole| whole.spec.path.len() > partial.spec.path.len()).or(Some(partial))
    }

    /// Iterates in path order.
    pub fn iter(&self) -> slice::Iter<'_, Arc<Route>> {
        self.by_path.iter()
    }

    pub fn len(&self) -> usize {
        self.by_path.len()
    }

    pub fn is_empty(&self) -> bool {
        self.by_path.is_empty()
    }

    /// Returns the guarded routes other than `chosen` to which a service might map the path. `path`
    /// is the path as received; `normalised` is the form that selected `chosen`.
    pub(crate) fn guards(
        &self,
        path: &str,
        normalised: &str,
        chosen: &Arc<Route>,
    ) -> Result<Vec<Arc<Route>>, EscapesRoot> {
        let Some(spellings) = &self.spellings else {
            return if escapes_root(path) { Err(EscapesRoot) } else { Ok(Vec::new()) };
        };
        let has_uppercase = || path.bytes().any(|byte| byte.is_ascii_uppercase());
        let is_indexed = spellings.ambiguous.is_empty() && self.exact.is_empty();
        let is_clear = is_indexed && !is_ambiguous(path) && !may_have_dot_dot(path);
        if is_clear && !spellings.has_uppercase && !has_uppercase() {
            return Ok(Vec::new());
        }
        let mut guards: Vec<Arc<Route>> = Vec::new();
        if is_clear {
            // Fast path: only the case can differ, as in the file names of most scripts.
            let same = spellings.by_folded_path.prefix(&folded(normalised));
            let same = same.map_or(&[][..], |same| &same.routes);
            if !same.iter().any(|route| Arc::ptr_eq(route, chosen)) {
                guards.extend(same.iter().filter(|route| route.has_guards()).cloned());
            }
            return Ok(guards);
        }
        let has_chosen =
            |routes: &[&Arc<Route>]| routes.iter().any(|route| Arc::ptr_eq(route, chosen));
        // After `strip_path`, the service cannot tell `/a` from `/a/`.
        let is_own_spelling = path == chosen.spec.path && !chosen.spec.options.strip_path;
        for interpretation in Interpretation::all_of(path) {
            let read = interpretation.read(path).ok_or(EscapesRoot)?;
            for (mut matches, ignores_case) in [
                (self.match_interpreted(&read, interpretation), false),
                (spellings.folded(&read, interpretation), true),
            ] {
                let exact = self.match_exact(&read, interpretation, ignores_case);
                // A route with exactly this spelling is intentional and takes precedence.
                if has_chosen(&exact) || has_chosen(&matches) {
                    matches.clear();
                }
                // These hide no prefix, because a service may tell `/a/` from `/a` after all.
                if !is_own_spelling {
                    matches.extend(exact);
                }
                for route in matches.into_iter().filter(|route| route.has_guards()) {
                    if !guards.iter().chain([chosen]).any(|known| Arc::ptr_eq(known, route)) {
                        guards.push(route.clone());
                    }
                }
            }
        }
        Ok(guards)
    }

    /// Returns the exact routes for an interpreted path. Many services ignore a trailing slash.
    fn match_exact(
        &self,
        read: &str,
        interpretation: Interpretation,
        ignores_case: bool,
    ) -> Vec<&Arc<Route>> {
        let mut routes = Vec::new();
        for route in &self.exact {
            let own = interpretation.read(&route.spec.path).unwrap_or_default();
            let own = own.trim_end_matches('/');
            let read = read.trim_end_matches('/');
            if own == read || (ignores_case && folded(own) == folded(read)) {
                routes.push(route);
            }
        }
        routes
    }

    /// Returns the case-sensitive best matches for an interpreted path.
    fn match_interpreted(&self, read: &str, interpretation: Interpretation) -> Vec<&Arc<Route>> {
        let mut longest = LongestMatches::default();
        if let Some(route) = self.prefix(read) {
            longest.add(route.spec.path.len(), route);
        }
        let ambiguous = self.spellings.iter().flat_map(|spellings| &spellings.ambiguous);
        for route in ambiguous {
            let path = interpretation.read(&route.spec.path).unwrap_or_default();
            if matches_prefix(route, &path, read) {
                longest.add(path.len(), route);
            }
        }
        longest.routes
    }
}

impl Spellings {
    fn new(routes: &NameIndex<Arc<Route>>) -> Spellings {
        let prefixes = routes.iter().filter(|route| !route.spec.options.matches_exactly);
        let (ambiguous, clear): (Vec<_>, Vec<_>) = prefixes.cloned().partition(|route| {
            is_ambiguous(&route.spec.path) || route.spec.options.matches_characters
        });
        let mut by_folded_path: Vec<CaseVariants> = Vec::new();
        let mut sorted: Vec<_> =
            clear.into_iter().map(|route| (folded(&route.spec.path), route)).collect();
        sorted.sort_by(|(one, _), (other, _)| one.cmp(other));
        for (path, route) in sorted {
            match by_folded_path.last_mut().filter(|last| last.path == path) {
                Some(last) => last.routes.push(route),
                None => by_folded_path.push(CaseVariants { path, routes: vec![route] }),
            }
        }
        Spellings {
            by_folded_path: by_folded_path.into_iter().collect(),
            ambiguous,
            has_uppercase: routes.iter().any(|route| folded(&route.spec.path) != route.spec.path),
        }
    }

    /// Returns the case-insensitive best matches for an interpreted path.
    fn folded(&self, read: &str, interpretation: Interpretation) -> Vec<&Arc<Route>> {
        let read = folded(read);
        let mut longest = LongestMatches::default();
        if let Some(same) = self.by_folded_path.prefix(&read) {
            for route in &same.routes {
                longest.add(same.path.len(), route);
            }
        }
        for route in &self.ambiguous {
            let path = folded(&interpretation.read(&route.spec.path).unwrap_or_default());
            if matches_prefix(route, &path, &read) {
                longest.add(path.len(), route);
            }
        }
        longest.routes
    }
}

/// The routes with the longest path so far.
#[derive(Default)]
struct LongestMatches<'r> {
    length: usize,
    routes: Vec<&'r Arc<Route>>,
}

impl<'r> LongestMatches<'r> {
    fn add(&mut self, length: usize, route: &'r Arc<Route>) {
        if length > self.length {
            self.routes.clear();
            self.length = length;
        }
        if length == self.length {
            self.routes.push(route);
        }
    }
}

/// Returns true if a route whose path is interpreted as `prefix` matches `path`. Interpretation may
/// drop the trailing slash of either.
fn matches_prefix(route: &Route, prefix: &str, path: &str) -> bool {
    let is_open_ended = route.spec.options.matches_characters && !route.spec.path.ends_with('/');
    path.strip_prefix(prefix.trim_end_matches('/'))
        .is_some_and(|rest| is_open_ended || rest.is_empty() || rest.starts_with('/'))
}

/// Among routes with the same path, the last wins.
impl FromIterator<Arc<Route>> for HostRoutes {
    fn from_iter<I: IntoIterator<Item = Arc<Route>>>(routes: I) -> HostRoutes {
        let by_path: NameIndex<Arc<Route>> = routes.into_iter().collect();
        let is_guarded = by_path.len() > 1 && by_path.iter().any(|route| route.has_guards());
        let spellings = is_guarded.then(|| Box::new(Spellings::new(&by_path)));
        let partial = by_path.iter().filter(|route| route.spec.options.matches_characters);
        // A path sorts after its prefixes.
        let by_characters = partial.rev().cloned().collect();
        let exact = by_path.iter().filter(|route| route.spec.options.matches_exactly);
        HostRoutes { exact: exact.cloned().collect(), by_path, by_characters, spellings }
    }
}

impl Extend<Arc<Route>> for HostRoutes {
    fn extend<I: IntoIterator<Item = Arc<Route>>>(&mut self, routes: I) {
        let before = std::mem::take(&mut self.by_path);
        *self = before.into_iter().chain(routes).collect();
    }
}

impl<'a> IntoIterator for &'a HostRoutes {
    type Item = &'a Arc<Route>;
    type IntoIter = slice::Iter<'a, Arc<Route>>;

    fn into_iter(self) -> slice::Iter<'a, Arc<Route>> {
        self.iter()
    }
}

impl PartialEq for HostRoutes {
    fn eq(&self, other: &HostRoutes) -> bool {
        self.by_path == other.by_path
    }
}

impl Eq for HostRoutes {}

impl Serialize for HostRoutes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self)
    }
}

impl<'de> Deserialize<'de> for HostRoutes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<HostRoutes, D::Error> {
        Vec::<Arc<Route>>::deserialize(deserializer).map(HostRoutes::from_iter)
    }
}
