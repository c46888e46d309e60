//! [`Location`]: the URL of a target.
//!
//! No error quotes the URL, because a wrong one may have a secret anywhere. Paths are taken as they
//! are written, without percent-decoding.

use crate::store::is_plain;
use hyper::Uri;
use jaco_model::{ErrorCode, Fault};
use std::fmt;
use std::net::Ipv6Addr;
use std::path::PathBuf;
use std::str::FromStr;

const S3_FORM: &str = "s3://BUCKET[/PREFIX][?endpoint=URL&region=REGION&style=STYLE]";
const SFTP_FORM: &str = "sftp://USER@HOST[:PORT]/PATH";
const DIRECTORY_FORM: &str = "dir://NODE/PATH";

/// The place of a target's files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    S3(S3Location),
    Sftp(SftpLocation),
    /// An absolute path on a node.
    Directory {
        node: String,
        path: PathBuf,
    },
}

/// A bucket, or a part of one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct S3Location {
    pub(crate) bucket: String,
    /// Empty, or without `/` at its ends.
    pub(crate) prefix: String,
    /// `None` for AWS.
    pub(crate) endpoint: Option<String>,
    pub(crate) region: String,
    /// `None` leaves the choice to JACO.
    pub(crate) style: Option<AddressStyle>,
}

/// The place of the bucket in the URL of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AddressStyle {
    /// `https://HOST/BUCKET/KEY`
    Path,
    /// `https://BUCKET.HOST/KEY`
    VirtualHost,
}

/// A directory on an SSH server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SftpLocation {
    pub(crate) user: String,
    /// An IPv6 address has its brackets.
    pub(crate) host: String,
    pub(crate) port: u16,
    /// Absolute, or `.` and what follows it for the user's home directory.
    pub(crate) path: String,
}

impl FromStr for Location {
    type Err = Fault;

    fn from_str(url: &str) -> Result<Location, Fault> {
        let any = &format!("{S3_FORM}, {SFTP_FORM} or {DIRECTORY_FORM}");
        let (parsed, form) = match url.split_once("://") {
            Some(("s3", rest)) => (parse_s3(rest).map(Location::S3), S3_FORM),
            Some(("sftp", rest)) => (parse_sftp(rest).map(Location::Sftp), SFTP_FORM),
            Some(("dir", rest)) => (parse_directory(rest), DIRECTORY_FORM),
            _ => (Err("does not begin with s3://, sftp:// or dir://"), any.as_str()),
        };
        parsed.map_err(|problem| {
            Fault::new(ErrorCode::ValidationFailed, format!("the target's URL {problem}"))
                .with("field", "url")
                .with("hint", format!("write {form}"))
        })
    }
}

/// The end of a sentence about the URL.
type Problem = &'static str;

fn parse_s3(text: &str) -> Result<S3Location, Problem> {
    let has_login = "must not have credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";
    require(!text.contains('@'), has_login)?;
    let (text, query) = text.split_once('?').unwrap_or((text, ""));
    let (bucket, prefix) = text.split_once('/').unwrap_or((text, ""));
    require(is_name(bucket), "has no valid name of a bucket; a server goes into `endpoint`")?;
    let mut endpoint = None;
    let mut region = None;
    let mut style = None;
    for parameter in query.split_terminator('&') {
        let is_repeated = match parameter.split_once('=') {
            Some(("endpoint", url)) => endpoint.replace(parse_endpoint(url)?).is_some(),
            Some(("region", name)) if is_name(name) => region.replace(name).is_some(),
            Some(("region", _)) => return Err("has no valid `region`"),
            Some(("style", name)) => style.replace(parse_style(name)?).is_some(),
            _ => return Err("may have only the parameters `endpoint`, `region` and `style`"),
        };
        require(!is_repeated, "has a parameter twice")?;
    }
    Ok(S3Location {
        bucket: bucket.to_owned(),
        prefix: parse_path(prefix)?.to_owned(),
        endpoint: endpoint.map(str::to_owned),
        region: region.unwrap_or("us-east-1").to_owned(),
        style,
    })
}

fn parse_style(name: &str) -> Result<AddressStyle, Problem> {
    match name {
        "path" => Ok(AddressStyle::Path),
        "virtual-host" => Ok(AddressStyle::VirtualHost),
        _ => Err("needs `path` or `virtual-host` as its `style`"),
    }
}

fn parse_endpoint(url: &str) -> Result<&str, Problem> {
    let problem = "needs an `endpoint` such as https://s3.example.com, without a path";
    let uri = url.parse::<Uri>().map_err(|_| problem)?;
    let url = url.trim_end_matches('/');
    let authority = url.strip_prefix("https://").or(url.strip_prefix("http://")).ok_or(problem)?;
    require(uri.authority().is_some_and(|parsed| parsed.as_str() == authority), problem)?;
    parse_server(authority)?;
    Ok(url)
}

fn parse_sftp(text: &str) -> Result<SftpLocation, Problem> {
    let (authority, path) = text.split_once('/').unwrap_or((text, ""));
    let (user, server) = authority.rsplit_once('@').ok_or("has no user")?;
    require(!user.contains(':'), "must not have a password; use --ssh-password-file")?;
    require(!user.is_empty() && !user.contains(char::is_control), "has no user")?;
    require(!path.contains('?'), "may have no parameters")?;
    require(text.contains('/'), "has no path; /~/PATH is in the user's home directory")?;
    let (host, port) = parse_server(server)?;
    let path = match parse_path(path)? {
        home if home == "~" || home.starts_with("~/") => home.replacen('~', ".", 1),
        path => format!("/{path}"),
    };
    Ok(SftpLocation {
        user: user.to_owned(),
        host: host.to_owned(),
        port: port.unwrap_or(22),
        path,
    })
}

fn parse_server(text: &str) -> Result<(&str, Option<u16>), Problem> {
    let (host, port) = match text.rsplit_once(':') {
        // The colons in brackets are those of an IPv6 address.
        Some((host, port)) if !text.ends_with(']') => (host, Some(parse_port(port)?)),
        _ => (text, None),
    };
    let address = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    let is_address = address.is_some_and(|address| address.parse::<Ipv6Addr>().is_ok());
    require(is_name(host) || is_address, "has no valid host")?;
    Ok((host, port))
}

fn parse_port(text: &str) -> Result<u16, Problem> {
    match text.parse() {
        Ok(0) | Err(_) => Err("has no valid port"),
        Ok(port) => Ok(port),
    }
}

fn parse_directory(text: &str) -> Result<Location, Problem> {
    let (node, path) = text.split_once('/').unwrap_or((text, ""));
    require(is_name(node), "has no valid name of a node")?;
    let path = parse_path(path)?;
    require(!path.is_empty(), "has no path")?;
    Ok(Location::Directory { node: node.to_owned(), path: format!("/{path}").into() })
}

fn parse_path(text: &str) -> Result<&str, Problem> {
    let path = text.trim_matches('/');
    let problem = "has a path with `.`, `..`, `//` or a control character";
    require(path.is_empty() || is_plain(path), problem)?;
    Ok(path)
}

fn is_name(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text
            .chars()
            .all(|character| character.is_ascii_alphanumeric() || "-._".contains(character))
}

fn require(condition: bool, problem: Problem) -> Result<(), Problem> {
    if condition { Ok(()) } else { Err(problem) }
}

impl fmt::Display for S3Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "s3://{}", crate::store::join(&self.bucket, &self.prefix))?;
        if let Some(endpoint) = &self.endpoint {
            write!(f, " at {endpoint}")?;
        }
        Ok(())
    }
}

impl fmt::Display for SftpLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let SftpLocation { user, host, port, path } = self;
        let path = path.strip_prefix('.').map_or(path.clone(), |rest| format!("/~{rest}"));
        write!(f, "sftp://{user}@{host}:{port}{path}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_is_parsed() {
        let shown = |url: &str| match url.parse().unwrap() {
            Location::S3(bucket) => format!("{bucket} in {}", bucket.region),
            Location::Sftp(server) => format!("{server} is {}", server.path),
            Location::Directory { node, path } => format!("{} on {node}", path.display()),
        };
        for (url, expected) in [
            ("s3://b", "s3://b in us-east-1"),
            ("s3://b/a b/c/?region=eu-1", "s3://b/a b/c in eu-1"),
            ("s3://b?endpoint=http://[::1]:9/&region=r", "s3://b at http://[::1]:9 in r"),
            ("sftp://me@nas/srv/b/", "sftp://me@nas:22/srv/b is /srv/b"),
            ("sftp://me@corp@[::1]:23//b", "sftp://me@corp@[::1]:23/b is /b"),
            ("sftp://me@nas/~/b", "sftp://me@nas:22/~/b is ./b"),
            ("sftp://me@nas/", "sftp://me@nas:22/ is /"),
            ("dir://node-1/mnt/a%20b/", "/mnt/a%20b on node-1"),
        ] {
            assert_eq!(shown(url), expected);
        }
    }

    #[test]
    fn an_error_names_the_problem_and_quotes_nothing() {
        for (url, problem) in [
            ("https://hush", "does not begin with"),
            ("s3://key:hush@b", "credentials"),
            ("s3://key:a/hush@b", "credentials"),
            ("s3://b?endpoint=https://key:hush@s3.example", "credentials"),
            ("s3://b?secret=hush", "only the parameters"),
            ("s3://hush:9000/b", "bucket"),
            ("s3://b?endpoint=hush", "`endpoint`"),
            ("s3://b?endpoint=https://s3.example/hush", "without a path"),
            ("s3://b?endpoint=https://s3.example:hush", "port"),
            ("s3://b?region=a&region=hush", "twice"),
            ("s3://b?style=hush", "`path` or `virtual-host`"),
            ("s3://b/hush/../x", "`..`"),
            ("sftp://me:hush@nas/b", "password"),
            ("sftp://me:a/hush@nas/b", "no user"),
            ("sftp://me@nas/b?password=hush", "no parameters"),
            ("sftp://me@nas:hush/b", "port"),
            ("sftp://me@hush", "no path"),
            ("dir:///hush", "node"),
            ("dir://hush/", "no path"),
        ] {
            let fault = url.parse::<Location>().unwrap_err();
            assert!(fault.message.contains(problem), "{url}: {fault}");
            assert!(!format!("{fault:?}").contains("hush"), "{url}: {fault:?}");
        }
    }
}
