//! Identifies the project that a deployment is applied from, to detect two projects with the same
//! directory name, and the user who sends a request.

use crate::connect::client::Client;
use crate::connect::server::Server;
use jaco_endpoints::view::DeploymentView;
use jaco_endpoints::{GetDeployment, client_user};
use jaco_model::entity::Origin;
use std::path::Path;
use std::process::Command;

/// Returns the origin of the project in `directory`.
pub fn of(directory: &Path) -> Origin {
    Origin {
        directory: directory.display().to_string(),
        user: user_at_host(),
        repository: repository(directory).unwrap_or_default(),
    }
}

fn user_at_host() -> String {
    let user = std::env::var("USER").or_else(|_| std::env::var("LOGNAME"));
    let user = user.unwrap_or_else(|_| format!("uid {}", rustix::process::getuid().as_raw()));
    format!("{user}@{}", rustix::system::uname().nodename().to_string_lossy())
}

/// Returns the header that names the user, if the daemon sees only the account of SSH or `sudo`.
pub(crate) fn user_header(server: &Server) -> String {
    let name = match server {
        Server::Ssh(_) => user_at_host().replace(' ', "-"),
        Server::Socket(_) => std::env::var("SUDO_USER").unwrap_or_default(),
        Server::Tls(_) => return String::new(),
    };
    if !client_user::is_valid(&name) {
        return String::new();
    }
    format!("{}: {name}\r\n", client_user::HEADER)
}

/// Says where the deployment `name` was last applied from, if that is not `origin`.
pub(crate) fn other(client: &Client, name: &str, origin: &Origin) -> Option<String> {
    let call = GetDeployment { name: name.to_owned(), query: Default::default() };
    let current = client.call(call).ok().filter(|current| !is_same(origin, current))?;
    let from = if current.origin_repository.is_empty() {
        &current.origin_directory
    } else {
        &current.origin_repository
    };
    Some(format!("\"{name}\" was last applied from {from} by {}", current.origin_user))
}

/// Returns true if the deployment was last applied from the same project. The repository takes
/// precedence over the directory, because CI checks one repository out into varying directories,
/// and several repositories into the same directory.
fn is_same(origin: &Origin, current: &DeploymentView) -> bool {
    if origin.repository.is_empty() || current.origin_repository.is_empty() {
        return current.origin_directory.is_empty()
            || Path::new(&current.origin_directory) == Path::new(&origin.directory);
    }
    origin.repository == current.origin_repository
}

fn repository(directory: &Path) -> Option<String> {
    let url = git(directory, &["config", "--get", "remote.origin.url"]).ok()?;
    let prefix = git(directory, &["rev-parse", "--show-prefix"]).ok()?;
    Some(in_repository(&url, Path::new(&prefix)))
}

/// Names the project in a directory of a repository, alike for each checkout and for a follow.
pub fn in_repository(url: &str, directory: &Path) -> String {
    let prefix = String::from_iter(directory.iter().map(|name| format!("{}/", name.display())));
    format!("{}//{prefix}", host_and_path(url))
}

/// Runs the user's `git`, and returns its output or its complaint.
pub(crate) fn git(directory: &Path, args: &[&str]) -> Result<String, String> {
    let output = Command::new("git").args(args).current_dir(directory).output();
    let output = output.map_err(|error| format!("cannot run git: {error}"))?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

/// Strips scheme, credentials and port from a git URL, so that SSH and HTTPS URLs compare equal.
fn host_and_path(url: &str) -> String {
    let (rest, separator) = url.split_once("://").map_or((url, ':'), |(_, rest)| (rest, '/'));
    let rest =
        rest.rsplit('@').next().and_then(|address| address.split('?').next()).unwrap_or_default();
    let (host, path) = rest.split_once(separator).unwrap_or(("", rest));
    format!(
        "{}/{}",
        host.split(':').next().unwrap_or(host),
        path.trim_matches('/').trim_end_matches(".git")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_urls_of_a_repository_give_one_name_without_credentials() {
        for url in [
            "git@example.com:acme/shop.git",
            "https://ci:to/k@en@example.com/acme/shop",
            "ssh://git@example.com:2222/acme/shop.git/",
        ] {
            assert_eq!(host_and_path(url), "example.com/acme/shop", "{url}");
        }
    }
}
