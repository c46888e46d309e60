//! [`Login`]: the way of a client to the running server of a service, or to a private one.

use super::commands::{Command, SOCKETS, Side, shell};
use crate::files;
use std::fmt;

/// The options of all sessions. A role or database may have a time limit, be read-only by default, or
/// change to another role. Warnings, as of each MD5 password, would hide the error of a step.
const SESSION: &str = "-c statement_timeout=0 -c lock_timeout=0 -c client_min_messages=error \
     -c idle_in_transaction_session_timeout=0 -c default_transaction_read_only=off -c role=none";

/// The socket of a server, and a superuser that it accepts there.
#[derive(Clone)]
pub struct Login {
    directory: String,
    port: String,
    user: String,
    password: String,
}

impl Login {
    pub fn private(side: Side, superuser: &str) -> Login {
        Login {
            directory: SOCKETS.to_owned(),
            port: side.port().to_owned(),
            user: superuser.to_owned(),
            password: String::new(),
        }
    }

    /// Returns the command whose output [`Login::parse`] reads. It runs in the service's container, and
    /// takes the superuser from the variables of the official entrypoint.
    pub fn print(data: &str) -> Command {
        let script = r#"
            if [ -n "$POSTGRES_USER_FILE" ]; then POSTGRES_USER=$(cat "$POSTGRES_USER_FILE"); fi
            if [ -n "$POSTGRES_PASSWORD_FILE" ]; then POSTGRES_PASSWORD=$(cat "$POSTGRES_PASSWORD_FILE"); fi
            set -e; cd "$1"
            { read -r pid; read -r _; read -r _; read -r port; read -r directory; } <"$2"
            cd "$directory"
            printf '%s\000' "$pid" "$(pwd -P)" "$port" "${POSTGRES_USER:-postgres}" \
                "${POSTGRES_PASSWORD:-$PGPASSWORD}""#;
        shell(script, &[data, files::PID])
    }

    /// Returns the id of the server's first process in its container, and the login.
    pub fn parse(output: &[u8]) -> Option<(u32, Login)> {
        let mut values = str::from_utf8(output).ok()?.split_terminator('\0').map(str::to_owned);
        let pid = values.next()?.parse().ok()?;
        let login = Login {
            directory: values.next()?,
            port: values.next()?,
            user: values.next()?,
            password: values.next()?,
        };
        Some((pid, login))
    }

    /// Returns the login for a client in another container that sees the server's process. The
    /// directory has no link, whose target would be sought among the client's files.
    #[must_use]
    pub fn through_process(&self, pid: u32) -> Login {
        Login { directory: format!("/proc/{pid}/root{}", self.directory), ..self.clone() }
    }

    /// Returns the variables of a client, as `NAME=value`.
    pub fn variables(&self) -> Vec<String> {
        vec![
            format!("PGHOST={}", self.directory),
            format!("PGPORT={}", self.port),
            format!("PGUSER={}", self.user),
            format!("PGPASSWORD={}", self.password),
            format!("PGOPTIONS={SESSION}"),
        ]
    }
}

/// Leaves out the password.
impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login").field("user", &self.user).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_leads_through_the_process_and_may_have_no_password() {
        let output = ["7", "/run/postgresql", "5433", "Shop Owner", "", ""].join("\0");
        let (pid, login) = Login::parse(output.as_bytes()).unwrap();
        let expected = [
            "PGHOST=/proc/7/root/run/postgresql",
            "PGPORT=5433",
            "PGUSER=Shop Owner",
            "PGPASSWORD=",
        ];
        assert_eq!(login.through_process(pid).variables()[..4], expected);
        assert!(Login::parse(b"7\0/run/postgresql\0").is_none());
    }
}
