//! [`Server`]: the address of a daemon, as flags, variables and contexts spell it.

use crate::connect::access::resembles_token;
use crate::connect::ssh::Destination;
use jaco_model::{ErrorCode, Fault};
use std::fmt;
use std::net::Ipv6Addr;
use std::path::PathBuf;
use std::str::FromStr;

/// The default port of the API over TLS.
const API_PORT: u16 = 7000;

/// A daemon, and the transport that leads to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Server {
    Socket(PathBuf),
    Ssh(Destination),
    Tls(Address),
}

/// A host and a TCP port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// A name or an IP address, without brackets.
    pub(crate) host: String,
    pub(crate) port: u16,
}

impl Server {
    /// Parses servers that are separated by commas.
    pub(crate) fn list(text: &str) -> Result<Vec<Server>, Fault> {
        text.split(',').map(|server| server.trim().parse()).collect()
    }

    /// Returns the name or IP address of a remote server.
    pub(crate) fn host(&self) -> Option<&str> {
        match self {
            Server::Ssh(destination) => Some(&destination.host),
            Server::Tls(address) => Some(&address.host),
            Server::Socket(_) => None,
        }
    }

    pub(crate) fn is_tls(&self) -> bool {
        self.tls_address().is_some()
    }

    pub(crate) fn tls_address(&self) -> Option<&Address> {
        match self {
            Server::Tls(address) => Some(address),
            Server::Socket(_) | Server::Ssh(_) => None,
        }
    }
}

impl FromStr for Server {
    type Err = Fault;

    fn from_str(text: &str) -> Result<Server, Fault> {
        match text.split_once("://") {
            // It would reach a name server, and the error message.
            _ if resembles_token(text) => Err(invalid("…", "it is a token")),
            Some(("ssh", _)) => text.parse().map(Server::Ssh),
            Some(("unix", _)) => Err(invalid(text, "a socket is selected with --socket")),
            Some(_) => Err(invalid(text, "ssh:// is the only scheme, and TLS needs none")),
            None if text.contains('@')
                && format!("ssh://{text}").parse::<Destination>().is_ok() =>
            {
                let fault = invalid(text, "only a server for SSH has a user");
                Err(fault.with("hint", format!("write ssh://{text}")))
            }
            None => {
                let (host, port) = host_and_port(text).map_err(|why| invalid(text, why))?;
                Ok(Server::Tls(Address { host, port: port.unwrap_or(API_PORT) }))
            }
        }
    }
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Server::Socket(path) => path.display().fmt(f),
            Server::Ssh(destination) => destination.fmt(f),
            Server::Tls(address) => address.fmt(f),
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", bracketed(&self.host), self.port)
    }
}

/// Puts an IPv6 address in brackets.
pub(crate) fn bracketed(host: &str) -> String {
    if host.contains(':') { format!("[{host}]") } else { host.to_owned() }
}

/// Parses `host`, `host:port`, `[IPv6]` or `[IPv6]:port`. The error is the reason.
pub(crate) fn host_and_port(text: &str) -> Result<(String, Option<u16>), &'static str> {
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !text.ends_with(']') => (host, Some(port)),
        _ => (text, None),
    };
    let host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(address) if address.parse::<Ipv6Addr>().is_ok() => address,
        None if is_name(host, "._-") => host,
        _ => return Err("the host is not a name, an IPv4 address or an IPv6 address in brackets"),
    };
    let number = |port: &str| port.parse().ok().filter(|port| *port > 0);
    let port = port.map(|port| number(port).ok_or("the port is not a number from 1 to 65535"));
    Ok((host.to_owned(), port.transpose()?))
}

/// Returns true if `text` has only letters, digits and `others`, and cannot be taken for an option.
pub(crate) fn is_name(text: &str, others: &str) -> bool {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || others.contains(letter);
    !text.is_empty() && !text.starts_with('-') && text.chars().all(is_allowed)
}

/// Returns the error for a malformed server. It leaves out a password.
pub(crate) fn invalid(text: &str, reason: &str) -> Fault {
    let shown = match text.rsplit_once('@') {
        Some((login, host)) if login.trim_start_matches("ssh://").contains(':') => {
            format!("…@{host}")
        }
        _ => text.to_owned(),
    };
    Fault::new(ErrorCode::Usage, format!("{shown:?} is not a server: {reason}"))
        .with("hint", "write ssh://[user@]host[:port], or host[:port] for TLS")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_is_shown_in_a_form_that_parses_to_the_same() {
        for (typed, shown) in [
            ("a.example.com", "a.example.com:7000"),
            ("10.0.0.1:443", "10.0.0.1:443"),
            ("[fd00::1]", "[fd00::1]:7000"),
            ("ssh://my_alias/", "ssh://my_alias"),
            ("ssh://me@example.com@a:2222", "ssh://me@example.com@a:2222"),
            ("ssh://root@[fd00::1]:22", "ssh://root@[fd00::1]:22"),
        ] {
            let server: Server = typed.parse().unwrap();
            assert_eq!(server.to_string(), shown);
            assert_eq!(shown.parse(), Ok(server));
        }
    }

    #[test]
    fn a_login_without_a_scheme_is_corrected() {
        let fault = Server::list("root@a:2222").unwrap_err();
        assert_eq!(fault.detail("hint"), Some("write ssh://root@a:2222"));
        let fault = Server::list("root:hunter2@a").unwrap_err();
        assert!(!format!("{fault:?}").contains("hunter2"), "{fault:?}");
    }

    #[test]
    fn options_shell_text_and_passwords_are_refused() {
        for typed in [
            "",
            "a,",
            "a:0",
            "a:http",
            "fd00::1",
            "root@a",
            "https://ci:hunter2@a",
            "unix:///run/jaco.sock",
            "ssh://",
            "ssh://@a",
            "ssh://a/path",
            "ssh://-v",
            "ssh://-v@a",
            "ssh://a;b",
            "ssh://$(b)@a",
            "ssh://a\nb",
            "ssh://%h",
            "ssh://root:hunter2@a",
        ] {
            let fault = Server::list(typed).unwrap_err();
            assert_eq!(fault.code, ErrorCode::Usage, "{typed}");
            assert!(!fault.message.contains("hunter2") && !fault.message.contains('\n'), "{fault}");
        }
    }
}
