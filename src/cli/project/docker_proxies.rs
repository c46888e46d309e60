//! Turns the `proxies` of Docker's config file into variables for containers, as Compose does.

use crate::build::docker_credentials;
use crate::connect::client::Client;
use jaco_model::spec::SecretText;
use serde_json::Value;
use std::collections::BTreeMap;

/// The engine that Compose would use on a node.
const DEFAULT_HOST: &str = "unix:///var/run/docker.sock";

/// Returns the variables for the cluster that `client` reaches.
pub(crate) fn find(client: &Client) -> BTreeMap<String, SecretText> {
    let host = if client.is_remote() {
        client.server().to_string()
    } else {
        std::env::var("DOCKER_HOST").unwrap_or_else(|_| DEFAULT_HOST.to_owned())
    };
    variables(&docker_credentials::config().proxies, &host)
}

/// The entry of a host replaces `default` as a whole.
fn variables(proxies: &Value, host: &str) -> BTreeMap<String, SecretText> {
    let entry = proxies.get(host).unwrap_or(&proxies["default"]);
    let mut variables = BTreeMap::new();
    for kind in ["http", "https", "ftp", "all", "no"] {
        if let Some(value) =
            entry[format!("{kind}Proxy")].as_str().filter(|proxy| !proxy.is_empty())
        {
            let name = format!("{kind}_proxy");
            variables.insert(name.to_ascii_uppercase(), SecretText::new(value));
            variables.insert(name, SecretText::new(value));
        }
    }
    variables
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_entry_of_the_host_replaces_the_default() {
        let proxies = serde_json::json!({
            "default": { "httpsProxy": "http://proxy.example.com", "ftpProxy": "" },
            "ssh://a": { "noProxy": "db" },
            "ssh://b": {},
        });
        let names = |host| Vec::from_iter(variables(&proxies, host).into_keys()).join(" ");
        assert_eq!(names(DEFAULT_HOST), "HTTPS_PROXY https_proxy");
        assert_eq!(names("ssh://a"), "NO_PROXY no_proxy");
        assert_eq!(names("ssh://b"), "");
    }
}
