//! Reads nginx-proxy environment variables.
//!
//! nginx-proxy keeps passwords and per-host settings in its own files, so every candidate is marked
//! as unconfirmed.

use super::candidate::{Candidate, Keys, LabelledService, Scheme, Translated, split, unknown};

const HOST: &str = "VIRTUAL_HOST";
const PASSWORDS: &str = "/etc/nginx/htpasswd";

/// Returns true if the service sets `VIRTUAL_HOST`.
pub(super) fn is_used(service: &LabelledService<'_>) -> bool {
    variable(service, HOST).is_some()
}

/// Returns the candidates of all services.
pub(super) fn read<'d>(all: &[LabelledService<'d>]) -> impl Iterator<Item = Candidate<'d>> {
    let password_holder =
        all.iter().find(|service| service.mounts(PASSWORDS)).map(|it| &it.draft.name);
    all.iter().flat_map(move |service| {
        let keys = match password_holder {
            Some(name) => Err(format!("{PASSWORDS} of {name} may hold a password for it")),
            None => keys(service),
        };
        let hosts = split(variable(service, HOST).unwrap_or_default());
        hosts.map(move |host| candidate(service, host, keys.clone()))
    })
}

fn candidate<'d>(
    service: &LabelledService<'d>,
    host: &str,
    keys: Translated<Keys>,
) -> Candidate<'d> {
    let path = variable(service, "VIRTUAL_PATH").unwrap_or("/");
    let mut candidate = Candidate::new(service.draft, HOST, Some(host), path, keys);
    candidate.is_unconfirmed = true;
    if !path.starts_with('/') {
        // In nginx, a regular expression takes precedence over any prefix.
        candidate.priority = i64::MAX;
    }
    if variable(service, "HTTPS_METHOD") == Some("nohttps") {
        candidate.scheme = Scheme::Http;
    }
    candidate
}

fn keys(service: &LabelledService<'_>) -> Translated<Keys> {
    if let Some((label, _)) =
        service.labels().find(|it| it.0.starts_with("com.github.nginx-proxy."))
    {
        return unknown(label);
    }
    let mut keys = Keys::default();
    for (name, value) in &service.draft.container.environment {
        match (name.as_str(), value.as_str()) {
            // `VIRTUAL_ENV` belongs to Python, not to nginx-proxy.
            (HOST | "VIRTUAL_PATH" | "VIRTUAL_PORT" | "VIRTUAL_ENV", _) | (_, "") => {}
            ("VIRTUAL_DEST", "/") => keys.set(&["strip_path"], "true")?,
            ("VIRTUAL_PROTO", "http" | "https") => keys.set(&["upstream_protocol"], value)?,
            ("HTTPS_METHOD", "noredirect") => keys.set(&["https_redirect"], "false")?,
            _ if name == "NETWORK_ACCESS" || name.starts_with("VIRTUAL_") => return unknown(name),
            _ => {}
        }
    }
    let only = service.only_port();
    keys.set(&["port"], variable(service, "VIRTUAL_PORT").or(only.as_deref()).unwrap_or("80"))?;
    Ok(keys)
}

fn variable<'d>(service: &LabelledService<'d>, name: &str) -> Option<&'d str> {
    service.draft.container.environment.get(name).map(|it| it.trim()).filter(|it| !it.is_empty())
}
