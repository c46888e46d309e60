//! Decides on redirects. Forges send them for a renamed repository, or for a URL without `.git`.
//!
//! The password goes with every request, so a redirect must stay with the server.

use crate::{Reason, Scheme, Url};
use jaco_model::Fault;

/// The end of the URL of the first request over HTTP.
pub const DISCOVERY: &str = "/info/refs?service=git-upload-pack";

/// Returns the repository to which the `Location` in the first response leads.
pub fn redirected(from: &Url, location: &str) -> Result<Url, Fault> {
    let scheme = from.scheme().name();
    let base = location.strip_suffix(DISCOVERY).or(location.strip_suffix("/info/refs"));
    let absolute = match base.ok_or_else(no_repository)? {
        base if base.starts_with("//") => format!("{scheme}:{base}"),
        path if path.starts_with('/') => {
            format!("{scheme}://{}:{}{path}", from.host(), from.port())
        }
        base => base.to_owned(),
    };
    let to = absolute.parse::<Url>().map_err(|_| no_repository())?.without_user();
    let refusal = |which| Reason::Redirect.because(format!("it redirects to {to}, which {which}"));
    if to.host() != from.host() {
        return Err(refusal("is on another host"));
    }
    if from.scheme() == Scheme::Http && to.scheme() == Scheme::Https {
        return Ok(to);
    }
    if to.scheme() != from.scheme() {
        return Err(refusal("has no TLS"));
    }
    if to.port() != from.port() {
        return Err(refusal("is on another port"));
    }
    Ok(to)
}

fn no_repository() -> Fault {
    Reason::Repository.because("it redirects to a page that is no repository, such as a login page")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redirect_keeps_the_server_and_tls() {
        for (scheme, location, expected) in [
            ("https", "/new.git", Ok("https://git.example/new.git")),
            ("https", "https://GIT.example:443/new", Ok("https://git.example/new")),
            ("http", "https://git.example/shop", Ok("https://git.example/shop")),
            ("https", "http://git.example:443/shop", Err("no TLS")),
            ("https", "ssh://git@git.example:443/shop", Err("no TLS")),
            ("https", "https://git.example:8443/shop", Err("another port")),
            ("https", "//other.example/shop", Err("another host")),
            ("http", "https://git.example@other.example/shop", Err("another host")),
            ("https", "/login?next=/shop", Err("login page")),
        ] {
            let from = format!("{scheme}://git.example/shop").parse().unwrap();
            let outcome = redirected(&from, &format!("{location}{DISCOVERY}"));
            match expected {
                Ok(url) => assert_eq!(outcome.unwrap().to_string(), url),
                Err(end) => assert!(outcome.unwrap_err().message.ends_with(end), "{location}"),
            }
        }
    }
}
