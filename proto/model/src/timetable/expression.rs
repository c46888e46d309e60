//! Reads the expression of a schedule. It admits less than `croner`, whose extensions (`L`, `W`,
//! `#`, `+`, `?`, years) mean different things in different crons.

use super::{Rule, next_match};
use croner::Cron;
use croner::parser::CronParser;

const MACROS: [&str; 7] =
    ["@hourly", "@daily", "@midnight", "@weekly", "@monthly", "@yearly", "@annually"];

/// The description of each field, and its number of values.
const FIELDS: [(&str, u32); 5] = [
    ("minute (0 to 59)", 60),
    ("hour (0 to 23)", 24),
    ("day (1 to 31)", 31),
    ("month (1 to 12, or jan to dec)", 12),
    ("weekday (0 to 7, or sun to sat)", 7),
];

pub(super) fn parse(text: &str) -> Result<Rule, String> {
    let words: Vec<&str> = text.split_whitespace().collect();
    let is_fixed = match words.as_slice() {
        ["@every", interval @ ..] => return every(&interval.concat()),
        [name] if MACROS.contains(name) => *name != "@hourly",
        [name, ..] if name.starts_with('@') => {
            return Err(format!("\"{text}\" is not one of {}, @every 10m", MACROS.join(", ")));
        }
        [zone, ..] if zone.starts_with("TZ=") => {
            return Err(format!("write CRON_{zone} instead of {zone}"));
        }
        [_, _, _, _, _, word, ..] if is_command(word) => {
            return Err(format!("\"{word}\" is no part of a schedule; move it to the key command"));
        }
        [second, _, _, _, _, _] if !second.parse::<u8>().is_ok_and(|second| second < 60) => {
            return Err(format!(
                "the first of six fields must be one second (0 to 59), got \"{second}\"; a \
                 schedule runs at most once a minute"
            ));
        }
        [_, hour, _, _, _] | [_, _, hour, _, _, _] => !hour.contains('*'),
        _ => {
            return Err(format!(
                "a schedule must have five fields (minute hour day month weekday), got {}",
                words.len()
            ));
        }
    };
    check_steps(&words)?;
    let cron = read(&words).ok_or_else(|| invalid_field(&words))?;
    next_match(&cron, 0).ok_or_else(|| format!("\"{text}\" never fires: no year has that day"))?;
    Ok(Rule::Calendar { cron: Box::new(cron), is_fixed })
}

fn read(words: &[&str]) -> Option<Cron> {
    let is_standard = |value: &str| {
        let is_number = !value.is_empty() && value.bytes().all(|byte| byte.is_ascii_digit());
        let is_name = value.len() == 3 && value.bytes().all(|byte| byte.is_ascii_alphabetic());
        is_number || is_name || value == "*" || MACROS.contains(&value)
    };
    let mut values = words.iter().flat_map(|word| word.split([',', '-', '/']));
    // "Sloppy" ranges are those of the form `5/10`, which most crons take.
    let parser = CronParser::builder().sloppy_ranges(true).build();
    values.all(is_standard).then(|| parser.parse(&words.join(" ")).ok())?
}

/// Returns true if the field at `index` can be read by itself.
fn is_valid(index: usize, field: &str) -> bool {
    let mut alone = ["*"; FIELDS.len()];
    alone[index] = field;
    read(&alone).is_some()
}

/// Returns true if a sixth word is the command of a crontab line rather than a weekday.
fn is_command(word: &str) -> bool {
    word.starts_with(|character: char| character.is_alphabetic() || matches!(character, '/' | '.'))
        && !is_valid(FIELDS.len() - 1, word.get(..3).unwrap_or(word))
}

/// Refuses a step such as `*/90`, which would start again with each hour.
fn check_steps(words: &[&str]) -> Result<(), String> {
    for (field, (name, size)) in words.iter().rev().zip(FIELDS.into_iter().rev()) {
        let mut steps =
            field.split(',').filter_map(|part| part.split_once('/')?.1.parse::<u32>().ok());
        if steps.any(|step| step > size) {
            return Err(format!(
                "the step of \"{field}\" is too large for the {name}; write an interval such as \
                 @every 90m"
            ));
        }
    }
    Ok(())
}

/// Names the first field that cannot be read by itself.
fn invalid_field(words: &[&str]) -> String {
    let fields = &words[words.len().saturating_sub(FIELDS.len())..];
    for (index, (field, (name, _))) in fields.iter().zip(FIELDS).enumerate() {
        if is_valid(index, field) {
            continue;
        }
        let is_range = |from: &str, to: &str| is_valid(index, &format!("{from}-{to}"));
        let mut ranges = field.split([',', '/']).filter_map(|part| part.split_once('-'));
        let hint = if *field == "?" {
            "; write *"
        } else if ranges.any(|(from, to)| !is_range(from, to) && is_range(to, from)) {
            "; a range cannot run backwards, so write two, as in 22-23,0-2"
        } else {
            ""
        };
        return format!("\"{field}\" is not a valid {name}{hint}");
    }
    format!("\"{}\" is not a cron expression such as \"30 2 * * *\"", words.join(" "))
}

fn every(text: &str) -> Result<Rule, String> {
    let seconds = |part: &str| {
        let units = [('d', 86_400), ('h', 3_600), ('m', 60), ('s', 1)];
        let (count, size) =
            units.iter().find_map(|(unit, size)| Some((part.strip_suffix(*unit)?, size)))?;
        Some(i64::from(count.parse::<u32>().ok()?) * size)
    };
    match text.split_inclusive(char::is_alphabetic).map(seconds).sum() {
        Some(interval) if interval >= 60 => Ok(Rule::Every(interval)),
        _ => Err(format!("@every needs an interval from 1m, such as 10m or 1h30m, got \"{text}\"")),
    }
}
