//! Runs a command in a real terminal, for tests of what a person sees and types.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};

use crate::command::{quoted, shell_line};
use crate::hosts::host::Host;
use crate::run::{output, run};
use crate::wait::until;

/// Timeout of each wait.
const TIMEOUT: Duration = Duration::from_mins(1);

/// A tmux server of its own with one window. Dropping it hangs up the terminal.
#[derive(Debug)]
pub struct Tmux {
    /// Holds the socket, the script and the exit code.
    dir: PathBuf,
}

impl Tmux {
    /// Starts `command` with its environment and directory in a terminal of the given size. Build it
    /// with [`Host::command`] to run it on a host. The screen remains after the command has ended.
    pub fn start(host: &Host, command: &Command, columns: u16, rows: u16) -> Result<Tmux> {
        static STARTED: AtomicU32 = AtomicU32::new(0);
        let name = format!("tmux-{}", STARTED.fetch_add(1, Ordering::Relaxed));
        let tmux = Tmux { dir: host.run_dir().join(name) };
        fs::create_dir_all(&tmux.dir)?;
        let code = quoted(tmux.dir.join("code").as_os_str());
        // The trap lets the shell survive a Ctrl-C that is meant for the command.
        let script =
            format!("trap : INT\n{}\necho $? >{code}\nexec sleep infinity\n", shell_line(command));
        fs::write(tmux.dir.join("script"), script)?;
        // In the host's network namespace, the server ends with the lab even if the test is killed.
        let mut server = Command::new("nsenter");
        server.arg(format!("--net={}", host.layout.net_namespace().display()));
        server.args(["tmux", "-u", "-f", "/dev/null", "-S"]).arg(tmux.dir.join("socket"));
        server.args(["set", "-g", "status", "off", ";", "new-session", "-d"]);
        server.args(["-x", &columns.to_string(), "-y", &rows.to_string(), "sh"]);
        server.arg(tmux.dir.join("script")).env("LC_ALL", "C.UTF-8").env_remove("TMUX");
        run(&mut server)?;
        Ok(tmux)
    }

    /// Types `text` as it is.
    pub fn type_text(&self, text: &str) -> Result<()> {
        let bytes: Vec<String> = text.bytes().map(|byte| format!("{byte:02x}")).collect();
        run(self.client(&["send-keys", "-H"]).args(bytes))
    }

    /// Presses keys by their names in tmux, such as `Enter` and `C-c`.
    pub fn press(&self, keys: &[&str]) -> Result<()> {
        run(self.client(&["send-keys"]).args(keys))
    }

    pub fn resize(&self, columns: u16, rows: u16) -> Result<()> {
        let (columns, rows) = (columns.to_string(), rows.to_string());
        run(&mut self.client(&["resize-window", "-x", &columns, "-y", &rows]))
    }

    /// Returns the visible text, one line for each row up to the last one in use.
    pub fn screen(&self) -> Result<String> {
        Ok(output(&mut self.client(&["capture-pane", "-p"]))?.trim_end().to_owned())
    }

    /// Like [`Tmux::screen`], with the rows that have scrolled out of view.
    pub fn history(&self) -> Result<String> {
        Ok(output(&mut self.client(&["capture-pane", "-p", "-S", "-"]))?.trim_end().to_owned())
    }

    /// Waits until the screen shows `text`, and returns the screen.
    pub fn wait_for(&self, text: &str) -> Result<String> {
        self.wait_until(text, |screen| screen.contains(text))
    }

    /// Waits until the screen satisfies `is_met`, and returns it. A timeout includes the screen.
    pub fn wait_until(&self, what: &str, is_met: impl Fn(&str) -> bool) -> Result<String> {
        until(what, TIMEOUT, || Ok(Some(self.screen()?).filter(|screen| is_met(screen))))
            .with_context(|| self.screen().unwrap_or_default())
    }

    /// Waits for the end of the command. Its last output may reach the screen a moment later.
    pub fn exit_code(&self) -> Result<i32> {
        let read = || fs::read_to_string(self.dir.join("code")).ok()?.trim().parse().ok();
        until("the end of the command", TIMEOUT, || Ok(read()))
            .with_context(|| self.screen().unwrap_or_default())
    }

    fn client(&self, args: &[&str]) -> Command {
        let mut command = Command::new("tmux");
        command.args(["-u", "-S"]).arg(self.dir.join("socket")).args(args).env_remove("TMUX");
        command
    }
}

impl Drop for Tmux {
    fn drop(&mut self) {
        // The teardown of the lab removes whatever remains.
        let _ended = run(&mut self.client(&["kill-server"]));
    }
}
