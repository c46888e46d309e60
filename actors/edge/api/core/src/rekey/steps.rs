//! The list of what only the user can change after a rekey. It has names and commands, never values.

use jaco_endpoints::view::RekeyStep;
use jaco_kit_core::shell_quote;
use jaco_model::entity::{Rekey, RevisionRecord, RevokedToken};
use jaco_model::spec::{FileSource, ObjectKind, TlsMode};
use jaco_model::{DeploymentName, Identity, WallMs};
use jaco_reports::settings_with_credentials;
use jaco_state::{State, host_of, routed_specs};
use std::collections::BTreeSet;

const ADDRESSES: &str = "Take the addresses of these hosts out of DNS, contexts and pipelines";
const TARGETS: &str = "Change the login of each backup target, and add the target again with it. The \
                       old login can delete backups, or plant one that `jaco restore --from` takes. \
                       A target's password cannot change, so only a new target keeps later backups \
                       secret";
const TOKENS: &str = "Issue the tokens again, and replace them everywhere. A client with an old token \
                      still trusts the thief, who would get its uploads";
const FOLLOWS: &str = "Remove any follow that is not yours. For the others, change the git login, the \
                       variables, the age key and all that it opens, and repeat `jaco follow add` \
                       with them. If that leaves one held, run `jaco follow resume`";
const SECRETS: &str = "Change each secret where it is valid, and store the new value";
const REGISTRIES: &str = "Change the password of each registry login, and log in again";
const SETTINGS: &str = "Get new credentials for these alert channels, DNS providers and account \
                        bindings, and store them with `jaco cluster set`";
const ROUTE_KEYS: &str = "Replace these credentials, and have your own certificates revoked";
const DEPLOYMENTS: &str = "Change the passwords and keys in the environments and files of these \
                           deployments, and apply them";
const DISKS: &str =
    "Take everything on the removed hosts as known, and change the passwords and keys in it";

/// Returns the steps after the last rekey, the most urgent first.
pub(super) fn list(state: &State, now: WallMs) -> Vec<RekeyStep> {
    let Some(rekey) = state.last_rekey() else { return Vec::new() };
    let lists = [
        (ADDRESSES, rekey.removed.iter().map(ToString::to_string).collect()),
        (TARGETS, state.backup_targets.keys().cloned().collect()),
        (TOKENS, tokens(state, rekey, now)),
        (FOLLOWS, follows(state)),
        (SECRETS, secrets(state, rekey)),
        (REGISTRIES, registries(state)),
        (SETTINGS, settings(state)),
        (ROUTE_KEYS, route_keys(state)),
        (DEPLOYMENTS, deployments(state)),
        (DISKS, disks(state, rekey)),
    ];
    let mut steps = Vec::new();
    for (text, items) in lists.into_iter().filter(|(_, items)| !items.is_empty()) {
        steps.push(RekeyStep { text: text.to_owned(), items: Vec::from_iter(items) });
    }
    if let Some(end) = rekey.certificates_expire_at.filter(|end| *end > now) {
        let text = format!(
            "Many browsers ignore revocation, so whoever gets your visitors' traffic can pose as \
             your sites until the last old certificate expires, at {end}"
        );
        steps.push(RekeyStep { text, items: Vec::new() });
    }
    let text = "Take a new backup with `jaco backup`. The earlier ones restore the old keys";
    steps.push(RekeyStep { text: text.to_owned(), items: Vec::new() });
    steps
}

/// Leaves out the tokens that were issued again.
fn tokens(state: &State, rekey: &Rekey, now: WallMs) -> BTreeSet<String> {
    let live = state.tokens.values().filter(|token| token.is_live(now));
    let live = BTreeSet::from_iter(live.map(|token| &token.identity));
    let missing = rekey.tokens.iter().filter(|(name, _)| !live.contains(name));
    missing.map(|(name, token)| issue_command(name, token)).collect()
}

fn issue_command(name: &Identity, token: &RevokedToken) -> String {
    let mut words = vec![format!("jaco token issue --name {name}")];
    words.extend(token.rights.scopes.iter().map(|scope| format!("--scope {scope}")));
    if token.rights.privileged {
        words.push("--allow-privileged".to_owned());
    }
    words.extend(token.lifetime.map(|lifetime| format!("--expires {lifetime}")));
    words.join(" ")
}

/// Leaves out the secrets that have got a value since the rekey.
fn secrets(state: &State, rekey: &Rekey) -> BTreeSet<String> {
    let old = state.objects.values().filter(|object| object.updated_at <= rekey.at);
    let keys = old.map(|object| &object.key).filter(|key| key.kind == ObjectKind::Secret);
    keys.map(|key| {
        let owner = suffix("--deployment", key.deployment.as_ref());
        format!("jaco secret rotate {}{owner} --revoke", shell_quote(&key.name))
    })
    .collect()
}

fn follows(state: &State) -> BTreeSet<String> {
    let sources = state.follows.iter().map(|(name, follow)| (name, &follow.settings.source));
    sources
        .map(|(name, source)| format!("{name}: branch {} of {}", source.branch, source.url))
        .collect()
}

fn registries(state: &State) -> BTreeSet<String> {
    let keys = state.credentials.keys();
    keys.map(|key| format!("{}{}", key.registry, suffix("of", key.deployment.as_ref()))).collect()
}

fn suffix(word: &str, deployment: Option<&DeploymentName>) -> String {
    deployment.map(|name| format!(" {word} {name}")).unwrap_or_default()
}

fn settings(state: &State) -> BTreeSet<String> {
    settings_with_credentials(state).map(|setting| setting.key.clone()).collect()
}

fn route_keys(state: &State) -> BTreeSet<String> {
    let mut items = BTreeSet::new();
    for spec in routed_specs(state) {
        let name = &spec.name;
        items.extend(
            spec.acme_dns.keys().map(|provider| format!("DNS provider {provider} of {name}")),
        );
        let own = spec.routes.iter().filter(|route| matches!(route.tls, TlsMode::Own(_)));
        items.extend(own.map(|route| format!("certificate for {} of {name}", route.domain)));
    }
    items
}

/// Earlier revisions count, because the state has them too.
fn deployments(state: &State) -> BTreeSet<String> {
    let exposed = state.revisions.values().filter(|record| has_own_values(record));
    exposed.map(|record| record.spec.name.to_string()).collect()
}

/// Returns true if a revision has values besides the secrets that are listed by name.
fn has_own_values(record: &RevisionRecord) -> bool {
    let spec = &record.spec;
    let is_listed = |source: &FileSource| matches!(source, FileSource::Object(object) if object.external && object.kind == ObjectKind::Secret);
    let services = spec.services.values().chain(spec.disabled.values());
    let has_values = services.map(|service| &service.container).any(|container| {
        !container.environment.is_empty()
            || container.files.iter().any(|file| !is_listed(&file.source))
    });
    let has_passwords = spec.routes.iter().any(|route| route.options.basic_auth.is_some());
    has_values || has_passwords || !spec.secrets.is_empty()
}

fn disks(state: &State, rekey: &Rekey) -> BTreeSet<String> {
    let mut items = BTreeSet::new();
    let lost_data = state.lost_data();
    for host in &rekey.removed {
        let held = lost_data.iter().filter(|lost| host_of(state, &lost.node) == host.as_str());
        items.extend(held.map(|lost| format!("{host}: {} of {}", lost.name, lost.deployment)));
        items.insert(format!(
            "{host}: its volumes and standbys, jacod.yaml and the files named there"
        ));
    }
    items
}
