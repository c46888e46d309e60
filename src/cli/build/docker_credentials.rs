//! Reads the user's `docker login` credentials from `DOCKER_AUTH_CONFIG`, Docker's config file or a
//! credential helper.

use crate::connect::client::Client;
use crate::output::eprint_line;
use base64::prelude::{BASE64_STANDARD, Engine};
use jaco_endpoints::view::Login;
use jaco_model::image::{canonical_repository, registry_key, server_address};
use jaco_model::spec::SecretText;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::OnceLock;
use std::time::Duration;
use std::{env, io};
use tokio::io::AsyncWriteExt;

/// Generous, because a helper may prompt the user to unlock a keyring.
const HELPER_TIMEOUT: Duration = Duration::from_secs(30);

/// Docker's `config.json`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Config {
    auths: BTreeMap<String, Entry>,
    creds_store: String,
    cred_helpers: BTreeMap<String, String>,
    pub(crate) proxies: serde_json::Value,
}

/// An entry of `auths`, or the output of a helper.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
struct Entry {
    auth: String,
    identitytoken: String,
    #[serde(alias = "Username")]
    username: String,
    #[serde(alias = "Secret")]
    password: String,
}

/// Returns the credentials for the registries of the given images. An unreadable credential is only
/// a warning, because the image may be public.
pub(crate) fn find(client: &Client, references: &BTreeSet<&str>) -> Vec<Login> {
    let variable = env::var("DOCKER_AUTH_CONFIG").ok().filter(|json| !json.trim().is_empty());
    let given = variable.and_then(|json| parse("DOCKER_AUTH_CONFIG", json.as_bytes()));
    let given = given.unwrap_or_default().auths;
    let config = config();
    let servers: BTreeSet<_> = references
        .iter()
        .map(|reference| server_address(&canonical_repository(reference)).to_owned())
        .collect();
    let login = |server: &String| {
        let registry = registry_key(server);
        // Same precedence as Docker: the variable, the registry's helper, the default helper, `auths`.
        let given = entry_for(&given, &registry);
        let entry = match entry_for(&config.cred_helpers, &registry)
            .unwrap_or(&config.creds_store)
            .as_str()
        {
            _ if given.is_some() => given?.clone(),
            "" => entry_for(&config.auths, &registry)?.clone(),
            helper => {
                let program = format!("docker-credential-{helper}");
                let response = client.block_on(run_helper(&program, server));
                response
                    .inspect_err(|error| {
                        eprint_line(&format!(
                            "Warning: {program} returned no credential for {registry}: {error}"
                        ))
                    })
                    .ok()?
            }
        };
        let (username, secret) =
            entry.user_and_secret().filter(|(_, secret)| !secret.is_empty())?;
        Some(Login { registry, username, secret: SecretText::new(secret) })
    };
    servers.iter().filter_map(login).collect()
}

/// Returns Docker's config file, which is read once. A missing one counts as empty.
pub(crate) fn config() -> &'static Config {
    static CONFIG: OnceLock<Config> = OnceLock::new();
    CONFIG.get_or_init(|| read_config().unwrap_or_default())
}

fn read_config() -> Option<Config> {
    let directory = env::var_os("DOCKER_CONFIG").filter(|path| !path.is_empty()).map(PathBuf::from);
    let path = directory.or_else(|| Some(env::home_dir()?.join(".docker")))?.join("config.json");
    parse(&path.to_string_lossy(), &std::fs::read(&path).ok()?)
}

fn parse(origin: &str, json: &[u8]) -> Option<Config> {
    // The parser's message may quote a password.
    let warn = |line: &usize| {
        eprint_line(&format!(
            "Warning: {origin}:{line} is malformed; its credentials are not used"
        ));
    };
    let text = jaco_text::decode(json).map_err(|error| error.line);
    let config = text.and_then(|text| serde_json::from_str(&text).map_err(|error| error.line()));
    config.inspect_err(warn).ok()
}

fn entry_for<'a, T>(entries: &'a BTreeMap<String, T>, registry: &str) -> Option<&'a T> {
    entries.iter().find(|(address, _)| registry_key(address) == registry).map(|(_, entry)| entry)
}

async fn run_helper(program: &str, server: &str) -> io::Result<Entry> {
    let mut child = tokio::process::Command::new(program)
        .arg("get")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    if let Some(mut input) = child.stdin.take() {
        input.write_all(server.as_bytes()).await?;
    }
    let output = tokio::time::timeout(HELPER_TIMEOUT, child.wait_with_output()).await??;
    if output.stdout.starts_with(b"credentials not found") {
        return Ok(Entry::default());
    }
    serde_json::from_slice(&output.stdout).map_err(|_| io::Error::other(output.status.to_string()))
}

impl Entry {
    fn user_and_secret(self) -> Option<(String, String)> {
        if !self.identitytoken.is_empty() {
            return Some((Login::TOKEN_USER.to_owned(), self.identitytoken));
        }
        if self.auth.is_empty() {
            return Some((self.username, self.password));
        }
        let pair = String::from_utf8(BASE64_STANDARD.decode(self.auth).ok()?).ok()?;
        pair.split_once(':').map(|(user, password)| (user.to_owned(), password.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_config_is_the_same_in_each_saved_form() {
        for (form, bytes) in jaco_text::samples::spaced("{\n\"credsStore\": \"pass\"\n}\n") {
            assert_eq!(parse("config.json", &bytes).unwrap().creds_store, "pass", "{form}");
        }
    }
}
