//! Typed accessors for scalars, and for lists and maps of scalars.
//!
//! Interpolated text has no YAML type, so a quoted number is accepted where a number is expected.
//! Accessors report an invalid value to the context and return `None` or skip it.

use super::context::{Context, Fields, Item, Spanned};
use super::units;
use crate::Reason;
use jaco_model::Millis;
use jaco_model::spec::REPLICAS_MAX;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

impl<'n> Item<'n> {
    /// Returns the text of any scalar.
    pub(crate) fn text(&self, cx: &mut Context) -> Option<&'n str> {
        if !self.is_scalar() {
            self.type_error(cx, "text");
        }
        self.node.text()
    }

    pub(crate) fn string(&self, cx: &mut Context) -> Option<String> {
        self.text(cx).map(str::to_owned)
    }

    /// Returns a string that must not be blank.
    pub(crate) fn non_blank(&self, cx: &mut Context) -> Option<String> {
        let text = self.text(cx)?;
        if text.trim().is_empty() {
            return cx.reject(&self.location, Reason::Format, "must not be empty");
        }
        Some(text.to_owned())
    }

    /// Accepts `true`, `false` and the YAML 1.1 spellings that older compose files use.
    pub(crate) fn boolean(&self, cx: &mut Context) -> Option<bool> {
        let text = self.text(cx)?;
        crate::yaml::boolean(text).or_else(|| {
            let message = format!("expected true or false, got \"{text}\"");
            cx.reject(&self.location, Reason::Type, message)
        })
    }

    pub(crate) fn int(&self, cx: &mut Context, range: RangeInclusive<i64>) -> Option<i64> {
        let text = self.text(cx)?;
        let Ok(number) = text.parse::<i64>() else {
            let message = format!("expected a whole number, got \"{text}\"");
            return cx.reject(&self.location, Reason::Type, message);
        };
        if !range.contains(&number) {
            let message = range_message(&range, number);
            return cx.reject(&self.location, Reason::Range, message);
        }
        Some(number)
    }

    /// Parses an integer between `min` and [`REPLICAS_MAX`].
    pub(crate) fn count(&self, cx: &mut Context, min: i64) -> Option<u32> {
        u32::try_from(self.int(cx, min..=REPLICAS_MAX.into())?).ok()
    }

    pub(crate) fn port(&self, cx: &mut Context) -> Option<u16> {
        u16::try_from(self.int(cx, 1..=65_535)?).ok()
    }

    pub(crate) fn duration(&self, cx: &mut Context) -> Option<Millis> {
        let text = self.text(cx)?;
        let parsed = units::duration(text);
        if parsed.is_none() {
            let message = format!("expected a duration such as 30s or 1m30s, got \"{text}\"");
            let mut problem = self.location.invalid(Reason::Format, message);
            if text.parse::<u32>().is_ok() {
                problem.suggestion = Some(format!("{text}s"));
            }
            cx.push(problem);
        }
        parsed
    }

    pub(crate) fn duration_in(
        &self,
        cx: &mut Context,
        range: RangeInclusive<Millis>,
    ) -> Option<Millis> {
        let duration = self.duration(cx)?;
        if !range.contains(&duration) {
            let min = range.start();
            let max = range.end();
            let message = format!("must be between {min} and {max}, got {duration}");
            return cx.reject(&self.location, Reason::Range, message);
        }
        Some(duration)
    }

    /// Parses a size into bytes.
    pub(crate) fn size(&self, cx: &mut Context) -> Option<i64> {
        let text = self.text(cx)?;
        self.parsed(cx, text, units::size(text), "a size such as 512m or 1g")
    }

    /// Parses a number of cores into billionths of a core. Zero means unlimited and yields `None`.
    pub(crate) fn nano_cpus(&self, cx: &mut Context) -> Option<i64> {
        let text = self.text(cx)?;
        let nano =
            self.parsed(cx, text, units::nano_cpus(text), "a number of cores such as 0.5")?;
        Some(nano).filter(|nano| *nano > 0)
    }

    /// Parses a ratio between 0 and 1 into parts per million.
    pub(crate) fn ppm(&self, cx: &mut Context) -> Option<u32> {
        let text = self.text(cx)?;
        self.parsed(cx, text, units::ppm(text), "a number between 0 and 1")
    }

    /// Parses permission bits. Warns about a value such as `444`, which YAML reads as decimal.
    pub(crate) fn file_mode(&self, cx: &mut Context) -> Option<u32> {
        let text = self.text(cx)?;
        let mode = self.parsed(cx, text, units::file_mode(text), "permission bits such as 0444")?;
        let looks_octal = text.len() == 3 && text.bytes().all(|b| (b'0'..=b'7').contains(&b));
        if looks_octal && !text.starts_with('0') {
            cx.warn(&self.location, format!("read as decimal (octal {mode:04o}); write 0{text}"));
        }
        Some(mode)
    }

    pub(crate) fn parsed<T>(
        &self,
        cx: &mut Context,
        text: &str,
        value: Option<T>,
        wanted: &str,
    ) -> Option<T> {
        value.or_else(|| {
            cx.reject(&self.location, Reason::Format, format!("expected {wanted}, got \"{text}\""))
        })
    }

    /// Looks the text up in `words` and returns the associated value.
    pub(crate) fn choice<T: Copy>(&self, cx: &mut Context, words: &[(&str, T)]) -> Option<T> {
        let text = self.text(cx)?;
        let found = words.iter().find(|(word, _)| *word == text).map(|(_, value)| *value);
        if found.is_none() {
            let words: Vec<&str> = words.iter().map(|(word, _)| *word).collect();
            cx.unknown_value(&self.location, text, &words);
        }
        found
    }

    /// Returns the elements of a list except empty strings, which unset variables produce.
    pub(crate) fn non_empty_items(&self, cx: &mut Context) -> Vec<Item<'n>> {
        self.list(cx).into_iter().filter(|item| item.node.text() != Some("")).collect()
    }

    pub(crate) fn strings(&self, cx: &mut Context) -> Vec<String> {
        self.list(cx).iter().filter_map(|item| item.string(cx)).collect()
    }

    pub(crate) fn one_or_more_strings(&self, cx: &mut Context) -> Vec<String> {
        self.one_or_many().iter().filter_map(|item| item.string(cx)).collect()
    }

    /// Decodes a command: a list of arguments, or a string that is split as by a shell.
    pub(crate) fn command(&self, cx: &mut Context) -> Option<Vec<String>> {
        if self.is_list() {
            return Some(self.strings(cx));
        }
        match units::split_command(self.text(cx)?) {
            Ok(split) => {
                if let Some(warning) = split.warning {
                    cx.warn(&self.location, warning);
                }
                Some(split.words)
            }
            Err(message) => cx.reject(&self.location, Reason::Format, message),
        }
    }

    /// Decodes a command that has no default to fall back on.
    pub(crate) fn non_empty_command(&self, cx: &mut Context) -> Option<Spanned<Vec<String>>> {
        let words = self.command(cx)?;
        if words.first().is_none_or(String::is_empty) {
            return cx.reject(&self.location, Reason::Required, "the command is empty");
        }
        Some(self.spanned(words))
    }

    /// Decodes a map or a list of `key=value`. A missing value becomes the empty string.
    pub(crate) fn pairs(&self, cx: &mut Context) -> BTreeMap<String, String> {
        if self.is_list() {
            return self.non_empty_items(cx).iter().filter_map(|item| item.pair(cx)).collect();
        }
        if self.is_scalar() {
            self.type_error(cx, "a map or a list");
            return BTreeMap::new();
        }
        let mut pairs = BTreeMap::new();
        for (key, _, value) in self.entries(cx) {
            if value.node.is_null() {
                pairs.insert(key.to_owned(), String::new());
            } else if let Some(text) = value.string(cx) {
                pairs.insert(key.to_owned(), text);
            }
        }
        pairs
    }

    fn pair(&self, cx: &mut Context) -> Option<(String, String)> {
        let text = self.text(cx)?;
        let (key, value) = text.split_once('=').unwrap_or((text, ""));
        if key.trim().is_empty() {
            let message = format!("expected key=value, got \"{text}\"");
            return cx.reject(&self.location, Reason::Format, message);
        }
        Some((key.to_owned(), value.to_owned()))
    }
}

fn range_message(range: &RangeInclusive<i64>, number: i64) -> String {
    let min = *range.start();
    let max = *range.end();
    if max == i64::MAX {
        return format!("must be at least {min}, got {number}");
    }
    format!("must be between {min} and {max}, got {number}")
}

impl<'n> Fields<'n> {
    pub(crate) fn string(&self, cx: &mut Context, key: &str) -> Option<String> {
        self.get(key)?.string(cx)
    }

    pub(crate) fn non_blank(&self, cx: &mut Context, key: &str) -> Option<String> {
        self.get(key)?.non_blank(cx)
    }

    /// Like `get`, but treats an empty string, as from `user: ${RUN_AS:-}`, as absent.
    pub(crate) fn unless_empty(&self, cx: &mut Context, key: &str) -> Option<Item<'n>> {
        self.get(key).filter(|item| !item.is_scalar() || item.text(cx) != Some(""))
    }

    /// Like [`Fields::non_blank`], with the location of the value.
    pub(crate) fn spanned(&self, cx: &mut Context, key: &str) -> Option<Spanned<String>> {
        let item = self.get(key)?;
        Some(item.spanned(item.non_blank(cx)?))
    }

    pub(crate) fn string_unless_empty(&self, cx: &mut Context, key: &str) -> Option<String> {
        self.unless_empty(cx, key)?.non_blank(cx)
    }

    pub(crate) fn choice_unless_empty<T: Copy>(
        &self,
        cx: &mut Context,
        key: &str,
        words: &[(&str, T)],
    ) -> Option<T> {
        self.unless_empty(cx, key)?.choice(cx, words)
    }

    pub(crate) fn boolean(&self, cx: &mut Context, key: &str) -> Option<bool> {
        self.get(key)?.boolean(cx)
    }

    pub(crate) fn int(
        &self,
        cx: &mut Context,
        key: &str,
        range: RangeInclusive<i64>,
    ) -> Option<i64> {
        self.get(key)?.int(cx, range)
    }

    pub(crate) fn count(&self, cx: &mut Context, key: &str, min: i64) -> Option<u32> {
        self.get(key)?.count(cx, min)
    }

    pub(crate) fn duration(&self, cx: &mut Context, key: &str) -> Option<Millis> {
        self.get(key)?.duration(cx)
    }

    pub(crate) fn size(&self, cx: &mut Context, key: &str) -> Option<i64> {
        self.get(key)?.size(cx)
    }

    pub(crate) fn strings(&self, cx: &mut Context, key: &str) -> Vec<String> {
        self.get(key).map(|item| item.strings(cx)).unwrap_or_default()
    }

    pub(crate) fn strings_unless_empty(&self, cx: &mut Context, key: &str) -> Vec<String> {
        self.strings(cx, key).into_iter().filter(|text| !text.is_empty()).collect()
    }

    pub(crate) fn one_or_more_strings(&self, cx: &mut Context, key: &str) -> Vec<String> {
        self.get(key).map(|item| item.one_or_more_strings(cx)).unwrap_or_default()
    }

    pub(crate) fn pairs(&self, cx: &mut Context, key: &str) -> BTreeMap<String, String> {
        self.get(key).map(|item| item.pairs(cx)).unwrap_or_default()
    }

    pub(crate) fn choice<T: Copy>(
        &self,
        cx: &mut Context,
        key: &str,
        words: &[(&str, T)],
    ) -> Option<T> {
        self.get(key)?.choice(cx, words)
    }
}
