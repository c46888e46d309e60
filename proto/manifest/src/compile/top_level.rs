//! Decodes the top-level keys of the compose file, its `x-jaco`, and jaco.yaml.

use super::data::project_data::ProjectKeys;
use super::decode::context::{Context, Fields, Item, Location, Spanned};
use super::decode::extension_keys;
use super::decode::schema::{
    Key, Schema, client_only, closed, compose, honoured, no_effect, refused,
};
use super::deploy::service_options::{self, Options};
use super::traffic::dns_providers::{self, Provider};
use super::traffic::routes::{self, Route};
use crate::node::Node;
use crate::{Problem, Reason};
use jaco_model::{DeploymentName, ErrorCode, name};
use std::collections::{BTreeMap, BTreeSet};

/// Top-level keys of a compose file.
pub(crate) const COMPOSE: Schema = Schema {
    synonyms: &[("backup", "x-jaco.backup"), ("standby", "x-jaco.standby")],
    uncloud: extension_keys::OF_FILE,
    ..compose(KEYS)
};

const KEYS: &[Key] = &[
    honoured("configs"),
    client_only("include"),
    refused("models", "JACO has no model runner; run the model as a service"),
    honoured("name"),
    honoured("networks"),
    honoured("secrets"),
    honoured("services"),
    no_effect("version"),
    honoured("volumes"),
    honoured("x-jaco"),
];

const MISPLACED: &[(&str, &str)] =
    &[("after", "standby.after"), ("data", "services.NAME.x-jaco.data")];

macro_rules! top_level_keys {
    ($($own:expr),*) => {
        Schema { synonyms: MISPLACED, ..closed(&[
            $($own,)*
            honoured("acme"),
            honoured("acme_dns"),
            honoured("acme_email"),
            honoured("backup"),
            refused("compose_service", "this key does not exist; set name to the compose service"),
            client_only("decrypt"),
            honoured("deployment"),
            client_only("environment"),
            client_only("exclude"),
            honoured("history"),
            client_only("profiles"),
            honoured("routes"),
            honoured("routes_from"),
            honoured("services"),
            honoured("standby"),
        ]) }
    };
}

const OVERLAY: Schema = top_level_keys!(client_only("compose"));
const EXTENSION: Schema = top_level_keys!();
/// The content of jaco.yaml or of the top-level `x-jaco`.
#[derive(Debug, Default)]
pub(crate) struct TopLevel {
    pub(crate) deployment: Option<Spanned<String>>,
    pub(crate) history: Option<u32>,
    pub(crate) routes: Vec<Route>,
    pub(crate) routes_from_labels: bool,
    pub(crate) services: Vec<(Spanned<String>, Options)>,
    /// DNS-01 providers by name.
    pub(crate) providers: BTreeMap<String, Provider>,
    /// If false, routes default to `tls: off`.
    pub(crate) acme: Option<bool>,
    pub(crate) acme_email: Option<String>,
    pub(crate) data: ProjectKeys,
}

/// Decodes jaco.yaml.
pub(crate) fn decode_overlay(cx: &mut Context, item: &Item<'_>) -> TopLevel {
    let fields = item.map(cx, &OVERLAY);
    decode(cx, &fields)
}

/// Decodes the compose file's top-level `x-jaco`.
pub(crate) fn decode_extension(cx: &mut Context, compose: &Fields<'_>) -> TopLevel {
    let fields = compose.section(cx, "x-jaco", &EXTENSION);
    decode(cx, &fields)
}

fn decode(cx: &mut Context, fields: &Fields<'_>) -> TopLevel {
    // The client consumes these keys, so only their types are checked here.
    for key in ["environment", "exclude", "compose", "profiles"] {
        fields.one_or_more_strings(cx, key);
    }
    fields.boolean(cx, "decrypt");
    let history = fields.int(cx, "history", 1..=100).and_then(|n| u32::try_from(n).ok());
    let acme = fields.boolean(cx, "acme");
    TopLevel {
        deployment: fields.spanned(cx, "deployment"),
        history,
        routes: routes::decode(cx, fields, None),
        routes_from_labels: fields.choice(cx, "routes_from", &[("labels", ())]).is_some(),
        services: services(cx, fields),
        acme,
        acme_email: email(cx, fields, acme.unwrap_or(true)),
        providers: dns_providers::decode(cx, fields),
        data: ProjectKeys::decode(cx, fields),
    }
}

fn services(cx: &mut Context, fields: &Fields<'_>) -> Vec<(Spanned<String>, Options)> {
    let mut services: Vec<(Spanned<String>, Options)> = Vec::new();
    let mut seen = BTreeSet::new();
    for entry in fields.list(cx, "services") {
        let fields = entry.map(cx, &service_options::OVERLAY);
        let decoded = service_options::decode(cx, &fields);
        let Some(item) = fields.require(cx, "name") else { continue };
        let Some(name) = item.non_blank(cx) else { continue };
        if !seen.insert(name.clone()) {
            cx.fail(&item.location, Reason::Conflict, format!("service {name} is listed twice"));
            continue;
        }
        services.push((item.spanned(name), decoded));
    }
    services
}

fn email(cx: &mut Context, fields: &Fields<'_>, acme: bool) -> Option<String> {
    let item = fields.get("acme_email")?;
    let text = item.text(cx)?;
    let is_valid = text.split_once('@').is_some_and(|(user, host)| {
        !user.is_empty() && host.contains('.') && !text.contains(char::is_whitespace)
    });
    if acme && !is_valid {
        cx.fail(&item.location, Reason::Format, format!("\"{text}\" is not an email address"));
    }
    Some(text.to_owned())
}

/// Returns the deployment name. The flag overrides the documents.
pub(crate) fn deployment_name(
    cx: &mut Context,
    flag: Option<&str>,
    written: Option<&Spanned<String>>,
) -> Option<DeploymentName> {
    let root = Location::default();
    let (text, location) = match (flag, written) {
        (Some(flag), _) => (flag, &root),
        (None, Some(written)) => (written.value.as_str(), &written.location),
        (None, None) => {
            let message = "the deployment has no name; write deployment: in jaco.yaml, name: in \
                           the compose file, or pass --name";
            return cx.reject(&root, Reason::Required, message);
        }
    };
    if name::is_deployment_name(text) {
        return Some(DeploymentName::new(text));
    }
    let message = if name::RESERVED_DEPLOYMENTS.contains(&text) {
        format!("\"{text}\" is a reserved name")
    } else {
        format!(
            "\"{text}\" is not a deployment name: use 1 to 40 characters of a-z, 0-9, - and _, \
             starting and ending with a letter or digit"
        )
    };
    let mut problem = location.invalid(Reason::Format, message);
    problem.suggestion = name::normalise_deployment_name(text).map(|name| name.as_str().to_owned());
    cx.push(problem);
    None
}

/// Returns the name set in the manifest. Precedence: jaco.yaml, `x-jaco`, compose's `name`.
pub(crate) fn written_name(
    cx: &mut Context,
    overlay: &TopLevel,
    extension: &TopLevel,
    compose: &Fields<'_>,
) -> Option<Spanned<String>> {
    let native = compose.spanned(cx, "name");
    overlay.deployment.clone().or_else(|| extension.deployment.clone()).or(native)
}

/// Reports a v1 compose file, which has its services at the top level. Returns true if it is one.
pub(crate) fn check_v1(cx: &mut Context, root: &Item<'_>) -> bool {
    if root.node.get("services").is_some() {
        return false;
    }
    let is_service = |node: &Node| node.get("image").is_some() || node.get("build").is_some();
    let misplaced: Vec<_> =
        root.node.entries().iter().filter(|entry| is_service(&entry.value)).collect();
    for entry in &misplaced {
        let message = "a service at the top level (v1 file); put it under services:";
        let problem =
            Problem::new(ErrorCode::LegacyComposeField, entry.key_at, &entry.key, message);
        cx.push(problem.with("modern_equivalent", "services:"));
    }
    !misplaced.is_empty()
}
