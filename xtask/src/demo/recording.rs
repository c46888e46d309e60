//! `cargo xtask demo --record`: turns the output of the lost host's demo into an animated SVG.
//!
//! The picture has only text and CSS, so a forge shows it inside a page, and a diff can be read.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::plug::FIRST_STEP;
use crate::phases::now;

const STEP_MARK: &str = "==> ";
const LAST_STEP: &str = "==> clean up";

/// The start of a terminal's control sequence, and the two that turn the wrapping of lines off and on.
const ESCAPE: &str = "\u{1b}[";
const WRAP_OFF: &str = "\u{1b}[?7l";
const WRAP_ON: &str = "\u{1b}[?7h";

const COLUMNS: usize = 116;
const ROWS: usize = 26;
const ROW_PIXELS: usize = 18;

/// The time for which each line stays the newest, and the longest wait that is shown.
const LINE_TIME: Duration = Duration::from_millis(120);
const WAIT_MAX: Duration = Duration::from_secs(2);
/// The further time for reading before each step, and before the picture begins again.
const STEP_PAUSE: Duration = Duration::from_secs(3);
const LAST_PAUSE: Duration = Duration::from_secs(10);

/// A line of the demo's output, with its real time since the first one.
struct Line {
    time: Duration,
    text: String,
}

/// Runs the demo with three hosts in a child process, and writes the picture if it succeeds.
pub(super) fn record(file: &Path) -> Result<()> {
    // `jaco` fits its tables to the width only in a terminal, which `script` provides.
    let line = format!(r#"stty cols {COLUMNS}; exec "$XTASK" demo --nodes 3 </dev/null"#);
    let mut script = Command::new("script");
    script.args(["--quiet", "--return", "--command", &line, "/dev/null"]);
    script.env("XTASK", std::env::current_exe()?).env("TERM", "xterm").env("NO_COLOR", "1");
    let mut demo = script.stdout(Stdio::piped()).spawn().context("cannot start `script`")?;
    let output = BufReader::new(demo.stdout.take().context("the demo has no output")?);
    let mut started = None;
    let mut lines = Vec::new();
    for text in output.lines() {
        let text = text?;
        println!("{text}");
        if text == FIRST_STEP {
            started = Some(now());
        } else if text == LAST_STEP {
            started = None;
        }
        if let Some(started) = started {
            append(&mut lines, started.elapsed(), &text)?;
        }
    }
    ensure!(demo.wait()?.success(), "the demo has failed, so {} is unchanged", file.display());
    fs::write(file, picture(&lines)).with_context(|| format!("cannot write {}", file.display()))
}

/// Adds a line as a terminal would. A wait draws its progress over its earlier lines, so only the last
/// state is kept.
fn append(lines: &mut Vec<Line>, time: Duration, output: &str) -> Result<()> {
    let rows_up = |sequence: &str| sequence.split_once('A')?.0.parse::<usize>().ok();
    let replaced: usize = output.split(ESCAPE).skip(1).filter_map(rows_up).sum();
    lines.truncate(lines.len().saturating_sub(replaced));
    let visible = output.rsplit('\r').next().unwrap_or_default();
    let text = visible.replace(WRAP_OFF, "").replace(WRAP_ON, "");
    ensure!(!text.contains(char::is_control), "cannot record the control sequence in {text:?}");
    lines.push(Line { time, text });
    Ok(())
}

/// Returns the rows of the terminal, each with the time at which the picture shows it.
fn rows(lines: &[Line]) -> Vec<(Duration, String)> {
    let mut rows = Vec::new();
    let mut shown_at = Duration::ZERO;
    let mut previous = Duration::ZERO;
    for line in lines {
        shown_at += line.time.saturating_sub(previous).clamp(LINE_TIME, WAIT_MAX);
        previous = line.time;
        let mut text = line.text.clone();
        if text.starts_with(STEP_MARK) {
            if !rows.is_empty() {
                shown_at += STEP_PAUSE;
            }
            // Waits are shortened, so each step states its real time.
            let seconds = line.time.as_secs();
            text = format!("{text}  [{}:{:02}]", seconds / 60, seconds % 60);
        }
        let letters = Vec::from_iter(text.chars());
        if letters.is_empty() {
            rows.push((shown_at, String::new()));
        }
        rows.extend(letters.chunks(COLUMNS).map(|row| (shown_at, String::from_iter(row))));
    }
    rows
}

/// All rows lie on one sheet, which moves up behind the window. A cover hides the coming rows
/// until the window is full. Without animation, the last screen is shown.
fn picture(lines: &[Line]) -> String {
    let rows = rows(lines);
    let length = rows.last().map_or(Duration::ZERO, |(time, _)| *time) + LAST_PAUSE;
    let mut texts = Vec::new();
    let mut scrolls = Vec::new();
    let mut covers = Vec::new();
    for (number, (time, text)) in (1..).zip(&rows) {
        let bottom = number * ROW_PIXELS;
        let percent = 100.0 * time.as_secs_f64() / length.as_secs_f64();
        if number > ROWS {
            let offset = bottom - ROWS * ROW_PIXELS;
            scrolls.push(format!("{percent:.2}% {{ translate: 0 -{offset}px }}"));
        } else {
            covers.push(format!("{percent:.2}% {{ translate: 0 {bottom}px }}"));
        }
        let text = text.replace('&', "&amp;").replace('<', "&lt;");
        texts.push(format!(r#"<text y="{}" class="{}">{text}</text>"#, bottom - 5, class(&text)));
    }
    format!(
        include_str!("recording.svg"),
        window = ROWS * ROW_PIXELS,
        height = ROWS * ROW_PIXELS + 24,
        last_offset = rows.len().saturating_sub(ROWS) * ROW_PIXELS,
        seconds = length.as_secs(),
        scrolls = scrolls.join("\n"),
        covers = covers.join("\n"),
        texts = texts.join("\n"),
    )
}

fn class(row: &str) -> &'static str {
    if row.starts_with(STEP_MARK) {
        "step"
    } else if row.contains("$ jaco ") {
        "command"
    } else {
        "output"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(seconds: u64, text: &str) -> Line {
        Line { time: Duration::from_secs(seconds), text: text.to_owned() }
    }

    #[test]
    fn a_wait_is_shortened_and_its_step_states_the_real_time() {
        let rows = rows(&[line(0, "==> cut"), line(75, "==> back")]);
        assert_eq!(rows[1], (LINE_TIME + WAIT_MAX + STEP_PAUSE, "==> back  [1:15]".to_owned()));
    }

    #[test]
    fn progress_is_replaced_by_its_last_state() {
        let mut lines = Vec::new();
        let redrawn = "web 0/3\u{1b}[?7h\r\u{1b}[1A\r\u{1b}[J\rdb 1/1";
        for output in ["Applied", "\u{1b}[?7ldb 0/1", redrawn] {
            append(&mut lines, Duration::ZERO, output).unwrap();
        }
        assert_eq!(Vec::from_iter(lines.iter().map(|line| &line.text)), ["Applied", "db 1/1"]);
        assert!(append(&mut lines, Duration::ZERO, "\u{1b}[31mred").is_err());
    }

    #[test]
    fn output_is_wrapped_and_stays_text() {
        let text = format!("{}<b> & c", "a".repeat(COLUMNS));
        assert!(picture(&[line(0, &text)]).contains(r#""output">&lt;b> &amp; c</text>"#));
    }
}
