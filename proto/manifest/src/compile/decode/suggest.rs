//! "Did you mean" suggestions and lists of known keys, for errors about unknown keys and values.

use super::extension_keys::{OWN_KEY, resembles_own_key};
use super::schema::Schema;
use jaco_model::suggest::edit_distance;

/// The number of keys that a message lists of a longer list.
const LISTED_MAX: usize = 12;

impl Schema {
    /// Suggests a key for an unknown `word`. Tries, in order: another spelling (`stripPath`), a key
    /// of another product, a key of a nested map, a typo.
    pub(crate) fn suggestion(&self, word: &str) -> Option<String> {
        let normalised = normalised(word);
        let same = |name: &&str| self::normalised(name) == normalised;
        if let Some(name) = self.accepted().find(same) {
            return Some(name.to_owned());
        }
        if let Some((_, path)) = self.synonyms.iter().find(|(name, _)| same(name)) {
            return Some((*path).to_owned());
        }
        if self.find(OWN_KEY).is_some() && resembles_own_key(word) {
            return Some(OWN_KEY.to_owned());
        }
        self.inner_key(&normalised).or_else(|| nearest(word, self.accepted()))
    }

    /// Returns the path of the nested key with this name, if there is exactly one.
    fn inner_key(&self, normalised: &str) -> Option<String> {
        let maps = self.keys.iter().filter_map(|key| Some((key.name, key.inner?)));
        let mut paths = maps.flat_map(|(name, inner)| {
            let names = inner.accepted().filter(|key| self::normalised(key) == normalised);
            names.map(move |key| format!("{name}.{key}"))
        });
        let first = paths.next()?;
        paths.next().is_none().then_some(first)
    }

    /// Formats the known keys. A long list is truncated to the keys most similar to `word`.
    pub(crate) fn known(&self, word: &str) -> String {
        let mut names: Vec<&str> = self.accepted().collect();
        if self.is_short() {
            names.sort_unstable();
            return names.join(", ");
        }
        names.sort_by_key(|name| distance(word, name));
        let others = names.split_off(LISTED_MAX).len();
        format!("{} and {others} others", names.join(", "))
    }

    /// Returns true if a message can list all keys. One more takes no more room than its count.
    pub(crate) fn is_short(&self) -> bool {
        self.accepted().count() <= LISTED_MAX + 1
    }
}

/// Keeps only letters and digits, in lower case, so that `basicAuth`, `basic-auth` and `basic_auth`
/// compare equal.
pub(crate) fn normalised(word: &str) -> String {
    word.chars().filter(char::is_ascii_alphanumeric).map(|c| c.to_ascii_lowercase()).collect()
}

/// Returns the candidate closest to `word`. A candidate qualifies if it differs only in case, or by
/// at most two edits or a third of its length. The edits must leave part of the word intact.
pub(crate) fn nearest<'c>(
    word: &str,
    candidates: impl IntoIterator<Item = &'c str>,
) -> Option<String> {
    let near = |candidate: &'c str| {
        if word.eq_ignore_ascii_case(candidate) {
            return (word != candidate).then_some((0, candidate));
        }
        let length = candidate.chars().count();
        let limit = (length / 3).max(2).min(length.saturating_sub(1) / 2 + 1);
        if length.abs_diff(word.chars().count()) > limit {
            return None;
        }
        let edits = distance(word, candidate);
        (edits > 0 && edits <= limit && edits < length.min(word.chars().count()))
            .then_some((edits, candidate))
    };
    candidates.into_iter().filter_map(near).min().map(|(_, candidate)| candidate.to_owned())
}

/// Returns the edit distance of the first 64 characters, which bounds the quadratic cost.
fn distance(a: &str, b: &str) -> usize {
    let head = |text: &str| text.chars().take(64).collect::<String>();
    edit_distance(&head(a), &head(b))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compile::traffic::route_keys::ROUTE;

    #[test]
    fn near_words_are_found_and_far_ones_are_not() {
        let keys = ["healthcheck", "image", "tty", "ports", "environment"];
        for (word, found) in [
            ("helthcheck", Some("healthcheck")),
            ("imgae", Some("image")),
            ("enviroment", Some("environment")),
            ("port", Some("ports")),
            ("tyt", Some("tty")),
            ("abc", None),
            ("replicas", None),
            ("TTY", Some("tty")),
            ("tty", None),
        ] {
            assert_eq!(nearest(word, keys).as_deref(), found, "{word}");
        }
    }
    #[test]
    fn unknown_keys_lead_to_the_key_that_was_meant() {
        for (word, meant) in [
            ("stripPrefix", Some("strip_path")),
            ("basicAuth", Some("basic_auth")),
            ("server_name", Some("domain")),
            ("client_max_body_size", Some("body_limit")),
            ("burst", Some("rate_limit.burst")),
            ("status", None),
            ("domian", Some("domain")),
            ("allow", Some("ip_allow")),
            ("-", None),
        ] {
            assert_eq!(ROUTE.suggestion(word).as_deref(), meant, "{word}");
        }
    }

    #[test]
    fn synonyms_lead_to_keys_that_exist() {
        fn check(schema: &Schema) {
            for (word, path) in schema.synonyms {
                let mut keys = Some(schema);
                for name in path.split('.') {
                    let key = keys.and_then(|keys| keys.find(name));
                    let key = key.unwrap_or_else(|| panic!("{word} leads to {path}"));
                    keys = key.inner;
                }
                assert!(schema.find(word).is_none(), "{word} is a key itself");
            }
            schema.keys.iter().filter_map(|key| key.inner).for_each(check);
        }
        check(&ROUTE);
    }

    #[test]
    fn long_lists_of_known_keys_are_cut() {
        let known = ROUTE.known("usr");
        assert!(known.ends_with(" others") && known.split(", ").count() == LISTED_MAX, "{known}");
    }
}
