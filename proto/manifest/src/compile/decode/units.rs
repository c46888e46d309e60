//! Parsers for durations, sizes, CPU counts, file modes, port and device short forms, and command
//! lines.

use jaco_model::Millis;

/// Parses a duration such as `1h30m`, `500ms`, `1.5s` or `7d`. Only `0` may omit the unit.
pub fn duration(text: &str) -> Option<Millis> {
    u64::try_from(duration_ns(text)? / 1_000_000).ok().map(Millis)
}

/// Parses a duration without rounding it down to milliseconds.
pub(crate) fn duration_ns(text: &str) -> Option<u128> {
    if text == "0" {
        return Some(0);
    }
    let mut rest = text;
    let mut total_ns: u128 = 0;
    while !rest.is_empty() {
        let (number, unit, tail) = number_and_unit(rest)?;
        let unit_ns: u128 = match unit {
            "ns" => 1,
            "us" | "µs" => 1_000,
            "ms" => 1_000_000,
            "s" => 1_000_000_000,
            "m" => 60_000_000_000,
            "h" => 3_600_000_000_000,
            "d" => 86_400_000_000_000,
            "w" => 7 * 86_400_000_000_000,
            _ => return None,
        };
        total_ns = total_ns.checked_add(scaled(number, unit_ns)?)?;
        rest = tail;
    }
    (!text.is_empty()).then_some(total_ns)
}

/// Parses a size such as `1g`, `512m`, `10MiB`, `1.5gb` or plain bytes. Units are powers of 1024,
/// as in Docker.
pub(crate) fn size(text: &str) -> Option<i64> {
    let lower = text.trim().to_ascii_lowercase();
    let digits = lower.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(lower.len());
    let (number, unit) = lower.split_at(digits);
    let unit = unit.trim_start();
    let shift = match unit.strip_suffix("ib").or_else(|| unit.strip_suffix('b')).unwrap_or(unit) {
        "" => 0,
        "k" => 10,
        "m" => 20,
        "g" => 30,
        "t" => 40,
        "p" => 50,
        _ => return None,
    };
    i64::try_from(scaled(number, 1 << shift)?).ok()
}

/// Parses a number of cores, such as `0.5`, into billionths of a core.
pub(crate) fn nano_cpus(text: &str) -> Option<i64> {
    i64::try_from(scaled(text, 1_000_000_000)?).ok()
}

/// Parses a ratio between 0 and 1 into parts per million.
pub(crate) fn ppm(text: &str) -> Option<u32> {
    let ppm = scaled(text, 1_000_000)?;
    u32::try_from(ppm).ok().filter(|ppm| *ppm <= 1_000_000)
}

/// Parses permission bits. `0444` and `0o444` are octal; anything else is decimal, as in YAML.
pub(crate) fn file_mode(text: &str) -> Option<u32> {
    let octal =
        text.strip_prefix("0o").or_else(|| text.strip_prefix('0').filter(|t| !t.is_empty()));
    let mode = match octal {
        Some(digits) => u32::from_str_radix(digits, 8).ok()?,
        None => text.parse().ok()?,
    };
    (mode <= 0o7777).then_some(mode)
}

fn number_and_unit(text: &str) -> Option<(&str, &str, &str)> {
    let unit_at = text.find(|c: char| !c.is_ascii_digit() && c != '.')?;
    let (number, rest) = text.split_at(unit_at);
    let tail_at = rest.find(|c: char| c.is_ascii_digit() || c == '.').unwrap_or(rest.len());
    let (unit, tail) = rest.split_at(tail_at);
    Some((number, unit, tail))
}

/// Multiplies a decimal string by `factor` in integer arithmetic, which avoids float rounding.
fn scaled(number: &str, factor: u128) -> Option<u128> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits = |text: &str| text.len() <= 18 && text.bytes().all(|b| b.is_ascii_digit());
    if !digits(whole) || !digits(fraction) || (whole.is_empty() && fraction.is_empty()) {
        return None;
    }
    let parse = |text: &str| if text.is_empty() { Some(0) } else { text.parse::<u128>().ok() };
    let places = 10u128.pow(u32::try_from(fraction.len()).ok()?);
    let parts = parse(whole)?.checked_mul(places)?.checked_add(parse(fraction)?)?;
    Some(parts.checked_mul(factor)? / places)
}

/// Splits `[[address:]published:]target[/protocol]` into its four parts.
pub(crate) fn split_port(text: &str) -> [&str; 4] {
    let (numbers, protocol) = text.rsplit_once('/').unwrap_or((text, ""));
    let (host, target) = numbers.rsplit_once(':').unwrap_or(("", numbers));
    let (address, published) = host.rsplit_once(':').unwrap_or(("", host));
    [address, published, target, if protocol.is_empty() { "tcp" } else { protocol }]
}

/// Splits `source[:target][:permissions]` into its three parts, with defaults.
pub(crate) fn split_device(text: &str) -> Option<[&str; 3]> {
    Some(match *text.split(':').collect::<Vec<_>>() {
        [source] | [source, ""] => [source, source, "rwm"],
        [source, target] if target.starts_with('/') => [source, target, "rwm"],
        [source, permissions] => [source, source, permissions],
        [source, target, permissions] => [source, target, permissions],
        _ => return None,
    })
}

/// A command line split into arguments.
#[derive(Debug)]
pub struct Split {
    pub words: Vec<String>,
    /// Set if the result may differ from what the user intended.
    pub warning: Option<&'static str>,
}

const ENDS_AT_OPERATOR: &str = "this command is not run by a shell, so it ends before the first \
                                operator such as && or |; write sh -c '…' to run all of it";
const KEEPS_OPERATOR: &str = "an unquoted ; & | < or > is kept in its argument, whereas docker \
                              compose ends the command there; quote the argument";
const KEEPS_BACKSLASH: &str = "a backslash in double quotes is kept, whereas docker compose drops \
                               it; double it, or write a list";

/// Splits a command line like a POSIX shell, honouring quotes and backslashes but expanding
/// nothing. A standalone operator ends the command, as in docker compose.
pub fn split_command(line: &str) -> Result<Split, &'static str> {
    const OPERATORS: [&str; 10] = ["&&", "||", "&", "|", ";", "<", ">", ">>", "2>", "2>&1"];
    let mut words = Vec::new();
    let mut warning = None;
    let mut word: Option<String> = None;
    let mut chars = line.chars();
    loop {
        let mut ahead = chars.as_str().split(char::is_whitespace);
        if word.is_none() && ahead.next().is_some_and(|next| OPERATORS.contains(&next)) {
            return Ok(Split { words, warning: Some(ENDS_AT_OPERATOR) });
        }
        let Some(c) = chars.next() else { break };
        if ";&|<>".contains(c) {
            warning = Some(KEEPS_OPERATOR);
        }
        match c {
            ' ' | '\t' | '\n' | '\r' => words.extend(word.take()),
            '\'' => single_quoted(&mut chars, word.get_or_insert_default())?,
            '"' => double_quoted(&mut chars, word.get_or_insert_default(), &mut warning)?,
            '\\' => match chars.next() {
                Some('\n') => {}
                Some(c) => word.get_or_insert_default().push(c),
                None => return Err("the command ends with a backslash"),
            },
            c => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    Ok(Split { words, warning })
}

fn single_quoted(
    chars: &mut impl Iterator<Item = char>,
    word: &mut String,
) -> Result<(), &'static str> {
    for c in chars {
        if c == '\'' {
            return Ok(());
        }
        word.push(c);
    }
    Err("quote ' is never closed")
}

fn double_quoted(
    chars: &mut impl Iterator<Item = char>,
    word: &mut String,
    warning: &mut Option<&'static str>,
) -> Result<(), &'static str> {
    while let Some(c) = chars.next() {
        match c {
            '"' => return Ok(()),
            '\\' => match chars.next() {
                Some(c @ ('"' | '\\' | '$' | '`')) => word.push(c),
                Some('\n') => {}
                // A line continuation whose newline YAML has folded into a space.
                Some(' ') if word.ends_with(' ') => word.push(' '),
                Some(c) => {
                    *warning = Some(KEEPS_BACKSLASH);
                    word.extend(['\\', c]);
                }
                None => break,
            },
            c => word.push(c),
        }
    }
    Err("quote \" is never closed")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations() {
        for (text, ms) in [
            ("1h30m", Some(5_400_000)),
            ("500ms", Some(500)),
            ("1.5s", Some(1_500)),
            ("0", Some(0)),
            ("7d", Some(604_800_000)),
            ("30", None),
            ("", None),
            ("5x", None),
            ("s", None),
            ("-1s", None),
            ("99999999999999999999h", None),
        ] {
            assert_eq!(duration(text), ms.map(Millis), "{text}");
        }
    }

    #[test]
    fn sizes() {
        for (text, bytes) in [
            ("1g", Some(1 << 30)),
            ("512m", Some(512 << 20)),
            ("10MiB", Some(10 << 20)),
            ("1.5gb", Some(3 << 29)),
            ("64 k", Some(64 << 10)),
            ("100", Some(100)),
            ("10b", Some(10)),
            ("lots", None),
            ("1x", None),
            ("-1", None),
        ] {
            assert_eq!(size(text), bytes, "{text}");
        }
    }

    #[test]
    fn shares_cores_and_modes() {
        assert_eq!(nano_cpus("0.5"), Some(500_000_000));
        assert_eq!(nano_cpus(".25"), Some(250_000_000));
        assert_eq!(nano_cpus("two"), None);
        assert_eq!(ppm("0.2"), Some(200_000));
        assert_eq!(ppm("1.5"), None);
        assert_eq!(file_mode("0444"), Some(0o444));
        assert_eq!(file_mode("0o755"), Some(0o755));
        assert_eq!(file_mode("292"), Some(0o444));
        assert_eq!(file_mode("0"), Some(0));
        assert_eq!(file_mode("0999"), None);
    }

    #[test]
    fn command_lines() {
        let words = |line| split_command(line).map(|split| split.words);
        assert_eq!(words("a 'b c' \"d \\\" e\" f\\ g").unwrap(), ["a", "b c", "d \" e", "f g"]);
        assert_eq!(words("sh -c '' \n x").unwrap(), ["sh", "-c", "", "x"]);
        assert_eq!(words("  ").unwrap(), Vec::<String>::new());
        assert_eq!(words("echo 'oops"), Err("quote ' is never closed"));
        assert_eq!(words("echo \"oops\\"), Err("quote \" is never closed"));
        assert_eq!(words("echo \\"), Err("the command ends with a backslash"));
    }
}
