//! [`Url`]: the address of a repository, in the forms of git-clone(1).
//!
//! No error quotes the URL, because a wrong one may have a secret anywhere.

use jaco_model::{ErrorCode, Fault};
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use std::fmt;
use std::net::Ipv6Addr;
use std::str::FromStr;

const FORMS: &str = "write https://HOST/PATH, ssh://USER@HOST[:PORT]/PATH or USER@HOST:PATH";

const URL_BYTES_MAX: usize = 2048;

const ESCAPED_IN_PATH: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'<').add(b'>').add(b'`');
const ESCAPED_IN_USER: &AsciiSet =
    &ESCAPED_IN_PATH.add(b'%').add(b'@').add(b'/').add(b'?').add(b'#');

/// The address of a repository. Its text has no default port and no `/` at its end.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Url {
    scheme: Scheme,
    user: Option<String>,
    host: String,
    port: u16,
    path: RepositoryPath,
}

/// The way to a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scheme {
    Https,
    Http,
    Ssh,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum RepositoryPath {
    /// Empty, or from the first `/` on, with percent-encoding.
    Encoded(String),
    /// The text after the colon of `USER@HOST:PATH`.
    Literal(String),
}

impl Url {
    pub fn scheme(&self) -> Scheme {
        self.scheme
    }

    /// Returns the user, which an SSH address always has.
    pub fn user(&self) -> Option<&str> {
        self.user.as_deref()
    }

    /// Returns the host in lower case. An IPv6 address has its brackets.
    pub fn host(&self) -> &str {
        &self.host
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    /// Removes the user of an HTTP address, in whose place people also write tokens.
    pub fn without_user(&self) -> Url {
        match self.scheme {
            Scheme::Https | Scheme::Http => Url { user: None, ..self.clone() },
            Scheme::Ssh => self.clone(),
        }
    }

    /// Returns the command that serves the repository over SSH. It is quoted exactly as git does
    /// it, because `git-shell` and the forges accept nothing else.
    pub fn ssh_command(&self) -> String {
        let path = match &self.path {
            RepositoryPath::Encoded(path) => percent_decode_str(path).decode_utf8_lossy(),
            RepositoryPath::Literal(path) => path.into(),
        };
        let path = if path.starts_with("/~") { &path[1..] } else { &path };
        format!("git-upload-pack '{}'", path.replace('\'', r"'\''").replace('!', r"'\!'"))
    }
}

impl Scheme {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Scheme::Https => "https",
            Scheme::Http => "http",
            Scheme::Ssh => "ssh",
        }
    }

    fn default_port(self) -> u16 {
        match self {
            Scheme::Https => 443,
            Scheme::Http => 80,
            Scheme::Ssh => 22,
        }
    }
}

impl fmt::Display for Url {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Url { scheme, host, port, .. } = self;
        let path = match &self.path {
            RepositoryPath::Encoded(path) => path,
            RepositoryPath::Literal(path) => {
                return write!(formatter, "{}@{host}:{path}", self.user().unwrap_or_default());
            }
        };
        write!(formatter, "{}://", scheme.name())?;
        if let Some(user) = &self.user {
            write!(formatter, "{}@", utf8_percent_encode(user, ESCAPED_IN_USER))?;
        }
        if *port == scheme.default_port() {
            return write!(formatter, "{host}{path}");
        }
        write!(formatter, "{host}:{port}{path}")
    }
}

impl FromStr for Url {
    type Err = Fault;

    fn from_str(text: &str) -> Result<Url, Fault> {
        if text.contains(char::is_control) {
            return Err(invalid("has a control character"));
        }
        let url = match text.split_once("://") {
            Some(("https", rest)) => parse_long_form(Scheme::Https, rest)?,
            Some(("http", rest)) => parse_long_form(Scheme::Http, rest)?,
            Some(("ssh", rest)) => parse_long_form(Scheme::Ssh, rest)?,
            Some(_) => return Err(invalid("does not begin with https://, http:// or ssh://")),
            None => parse_short_form(text)?,
        };
        if url.to_string().len() > URL_BYTES_MAX {
            return Err(invalid("is too long"));
        }
        Ok(url)
    }
}

/// Parses `[USER@]HOST[:PORT]/PATH`.
fn parse_long_form(scheme: Scheme, text: &str) -> Result<Url, Fault> {
    let (authority, path) = text.split_at(text.find('/').unwrap_or(text.len()));
    let (user, server) = match authority.rsplit_once('@') {
        Some((user, server)) => {
            (Some(parse_user(&percent_decode_str(user).decode_utf8_lossy())?), server)
        }
        None => (None, authority),
    };
    let (host, port) = split_host(server)?;
    let port = match port.map(str::parse) {
        None => scheme.default_port(),
        Some(Ok(0) | Err(_)) => return Err(invalid("has no valid port")),
        Some(Ok(port)) => port,
    };
    let path = path.trim_end_matches('/');
    if path.contains(['?', '#']) {
        return Err(invalid("must not have `?` or `#`; the branch goes into --branch"));
    }
    if scheme == Scheme::Ssh && user.is_none() {
        return Err(invalid("has no user"));
    }
    if scheme == Scheme::Ssh && path.is_empty() {
        return Err(invalid("has no path"));
    }
    let path = RepositoryPath::Encoded(utf8_percent_encode(path, ESCAPED_IN_PATH).to_string());
    Ok(Url { scheme, user, host, port, path })
}

/// Parses `USER@HOST:PATH`.
fn parse_short_form(text: &str) -> Result<Url, Fault> {
    let parts = text.split_once('@').filter(|(user, _)| !user.contains('/'));
    let (user, rest) = parts.ok_or_else(|| invalid("has neither a scheme nor a user"))?;
    let user = Some(parse_user(user)?);
    let (host, path) = split_host(rest)?;
    let path = path.unwrap_or_default().trim_end_matches('/');
    if path.is_empty() {
        return Err(invalid("has no path"));
    }
    if path.starts_with('-') {
        return Err(invalid("has a path that the server would take for an option"));
    }
    let path = RepositoryPath::Literal(path.to_owned());
    Ok(Url { scheme: Scheme::Ssh, user, host, port: Scheme::Ssh.default_port(), path })
}

fn parse_user(user: &str) -> Result<String, Fault> {
    if user.contains(':') {
        let hint = "give the URL without it, and use --user and --password-file, or --identity";
        return Err(invalid("must not have a password").with("hint", hint));
    }
    if user.is_empty() || user.contains(char::is_control) {
        return Err(invalid("has no valid user"));
    }
    Ok(user.to_owned())
}

/// Returns the host, and the text after its colon.
fn split_host(text: &str) -> Result<(String, Option<&str>), Fault> {
    let end = if text.starts_with('[') { text.find("]:").map(|at| at + 1) } else { text.find(':') };
    let (host, rest) = text.split_at(end.unwrap_or(text.len()));
    let is_valid = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(address) => address.parse::<Ipv6Addr>().is_ok(),
        None => host.chars().all(|letter| letter.is_ascii_alphanumeric() || "-._".contains(letter)),
    };
    if host.is_empty() || !is_valid {
        return Err(invalid("has no valid host"));
    }
    Ok((host.to_ascii_lowercase(), rest.strip_prefix(':')))
}

fn invalid(problem: &str) -> Fault {
    Fault::new(ErrorCode::Usage, format!("the repository's URL {problem}"))
        .with("field", "url")
        .with("hint", FORMS)
}

#[cfg(test)]
mod tests;
