//! Reads the expression of a schedule. It admits less than `croner`, whose extensions (`L`, `W`,
//! `#`, `+`, `?`, years) mean different things in different crons.

use super::{Rule, next_match};
use croner::Cron;
use croner::parser::CronParser;

const MACROS: [&str; 7] =
    ["@hourly", "@daily", "@midnight", "@weekly", "@monthly", "@yearly", "@annually"];

const FIELDS: [&str; 5] = [
    "minute (0 to 59)",
    "hour (0 to 23)",
    "day (1 to 31)",
    "month (1 to 12, or jan to dec)",
    "weekday (0 to 7, or sun to sat)",
];

pub(super) fn parse(text: &str) -> Result<Rule, String> {
    let words: Vec<&str> = text.split_whitespace().collect();
    let is_fixed = match words.as_slice() {
        ["@every", interval @ ..] => return every(&interval.concat()),
        [name] if MACROS.contains(name) => *name != "@hourly",
        [name, ..] if name.starts_with('@') => {
            return Err(format!("\"{text}\" is not one of {}, @every 10m", MACROS.join(", ")));
        }
        [second, _, _, _, _, _] if !second.parse::<u8>().is_ok_and(|it| it < 60) => {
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
    let cron = read(&words).ok_or_else(|| invalid_field(&words))?;
    next_match(&cron, 0).ok_or_else(|| format!("\"{text}\" never fires: no year has that day"))?;
    Ok(Rule::Calendar { cron: Box::new(cron), is_fixed })
}

fn read(words: &[&str]) -> Option<Cron> {
    let is_standard = |value: &str| {
        let is_number = !value.is_empty() && value.bytes().all(|it| it.is_ascii_digit());
        let is_name = value.len() == 3 && value.bytes().all(|it| it.is_ascii_alphabetic());
        is_number || is_name || value == "*" || MACROS.contains(&value)
    };
    let mut values = words.iter().flat_map(|word| word.split([',', '-', '/']));
    // "Sloppy" ranges are those of the form `5/10`, which most crons take.
    let parser = CronParser::builder().sloppy_ranges(true).build();
    values.all(is_standard).then(|| parser.parse(&words.join(" ")).ok())?
}

/// Names the first field that cannot be read by itself.
fn invalid_field(words: &[&str]) -> String {
    let fields = &words[words.len().saturating_sub(FIELDS.len())..];
    for (index, (field, name)) in fields.iter().zip(FIELDS).enumerate() {
        let mut alone = ["*"; FIELDS.len()];
        alone[index] = field;
        if read(&alone).is_none() {
            let hint = if *field == "?" { "; write *" } else { "" };
            return format!("\"{field}\" is not a valid {name}{hint}");
        }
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
