//! Output that is redrawn in place. It never lets the terminal wrap or scroll a line, because such a
//! line could not be erased again.

use super::print;
use super::width::{Overflow, wrap};
use crate::connect::client::Client;
use crate::{Failure, Outcome};
use jaco_model::ErrorCode;
use std::cell::RefCell;
use std::io::{self, Write};
use std::os::fd::AsFd;
use tokio::signal::unix::{SignalKind, signal};

/// Shows the latest item that `read` has passed to its argument on the whole screen. At the end or
/// on Ctrl-C it prints that item in full. Standard output must be a terminal.
pub(crate) fn watch<T>(
    client: &Client,
    render: impl Fn(&T) -> String,
    read: impl AsyncFnOnce(&dyn Fn(T)) -> Outcome,
) -> Outcome {
    let latest = RefCell::new(None::<T>);
    let draw = || {
        let Some(text) = latest.borrow().as_ref().map(&render) else { return };
        let (columns, height) = size(io::stdout());
        // Overwriting and then erasing the rest avoids flicker.
        let rows = rows(&text, columns, height.saturating_sub(1));
        let rows: String = rows.iter().map(|row| format!("\u{1b}[2K{row}\n")).collect();
        print(&format!("\u{1b}[H{}\u{1b}[J", unwrapped(&rows)));
    };
    let show = |item| {
        if latest.replace(Some(item)).is_none() {
            // The alternate screen has no scrollback into which a resize could push rows.
            print("\u{1b}[?1049h");
        }
        draw();
    };
    let outcome = client.until_interrupted(with_resizes(read(&show), &draw));
    if let Some(item) = latest.take() {
        print(&format!("\u{1b}[?1049l{}", render(&item)));
    }
    outcome.unwrap_or(Err(Failure::Silent(ErrorCode::Canceled.exit_code())))
}

/// Runs `work`, and calls `redraw` whenever the terminal changes its size.
pub(crate) async fn with_resizes<T>(work: impl Future<Output = T>, redraw: impl Fn()) -> T {
    let Ok(mut resizes) = signal(SignalKind::window_change()) else { return work.await };
    let mut work = std::pin::pin!(work);
    loop {
        tokio::select! {
            biased;
            Some(()) = resizes.recv() => redraw(),
            result = &mut work => return result,
        }
    }
}

/// Lines on standard error that each drawing replaces. Dropping it prints the last ones for good.
///
/// The cursor rests on an empty row above the lines, so that erasing them needs no count of their
/// rows, which a resize changes in some terminals and not in others.
#[derive(Debug, Default)]
pub(crate) struct Block {
    text: String,
}

impl Block {
    /// Returns the number of rows that can be shown.
    pub(crate) fn height() -> usize {
        size(io::stderr()).1.saturating_sub(1)
    }

    pub(crate) fn draw(&mut self, text: String) {
        self.text = text;
        self.redraw();
    }

    pub(crate) fn redraw(&self) {
        let rows = rows(&self.text, size(io::stderr()).0, Block::height());
        if !rows.is_empty() {
            let text = unwrapped(&rows.join("\n"));
            Block::replace(&format!("\n{text}\r\u{1b}[{}A", rows.len()));
        }
    }

    fn replace(text: &str) {
        // Erasing from the first cell of the screen would make tmux copy it to the scrollback.
        let erase = "\r\u{1b}[K \u{1b}[J\r";
        // The work goes on even if the terminal was closed.
        let _ = io::stderr().write_all(format!("{erase}{text}").as_bytes());
    }
}

impl Drop for Block {
    fn drop(&mut self) {
        if !self.text.is_empty() {
            let rows = rows(&self.text, size(io::stderr()).0, usize::MAX);
            Block::replace(&(rows.join("\n") + "\n"));
        }
    }
}

/// Formats the share of `total` that is `done`, such as `[=====               ]`.
pub(crate) fn progress_bar(done: u64, total: u64) -> String {
    const WIDTH: usize = 20;
    let cells = (u128::from(done.min(total)) * WIDTH as u128).checked_div(total.into());
    let cells = cells.and_then(|cells| usize::try_from(cells).ok()).unwrap_or_default();
    format!("[{:<WIDTH$}]", "=".repeat(cells))
}

/// Returns the columns and rows of a terminal.
fn size(terminal: impl AsFd) -> (usize, usize) {
    let size = rustix::termios::tcgetwinsize(terminal).ok();
    let size = size.filter(|size| size.ws_col > 0 && size.ws_row > 0);
    size.map_or((80, 24), |size| (size.ws_col.into(), size.ws_row.into()))
}

/// Turns off the terminal's own wrapping for `text`, which a resize may have made too wide.
fn unwrapped(text: &str) -> String {
    format!("\u{1b}[?7l{text}\u{1b}[?7h")
}

/// Wraps text into at most `height` rows. If there are more, the last row says so.
fn rows(text: &str, columns: usize, height: usize) -> Vec<String> {
    const INDENT: &str = "    ";
    let mut rows = Vec::new();
    for line in text.lines() {
        let mut parts = wrap(line, columns, Overflow::Break);
        if parts.len() > 1 {
            parts = wrap(line, columns.saturating_sub(INDENT.len()), Overflow::Break);
            parts[1..].iter_mut().for_each(|part| part.insert_str(0, INDENT));
        }
        rows.append(&mut parts);
    }
    if rows.len() > height {
        let hidden = rows.split_off(height.saturating_sub(1)).len();
        rows.push(format!("… {hidden} more lines"));
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_fit_the_terminal_and_say_what_is_hidden() {
        let text = "  web 0/1 running, 1 pulling node-1\n\nA   B\n";
        let all = ["  web 0/1 running, 1", "    pulling node-1", "", "A   B"];
        assert_eq!(rows(text, 24, 4), all);
        assert_eq!(rows(text, 24, 3), [all[0], all[1], "… 2 more lines"]);
    }
}
