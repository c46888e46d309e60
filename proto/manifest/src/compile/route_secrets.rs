//! Resolves the secrets and configs that routes and DNS providers refer to: certificates, password
//! files, error pages and credentials.
//!
//! Only the client can read their files. Compiling reports which ones are needed, and the client
//! sends their content to the server with the documents.

use super::cx::{Cx, Spot};
use super::objects::{Declared, Kind, ObjectSource};
use super::route_access;
use super::route_options::PAGE_MAX;
use crate::{Problem, Reason};
use jaco_model::ErrorCode;
use jaco_model::pem_bundle::PemBundle;
use jaco_model::spec::SecretText;
use std::collections::BTreeMap;

/// Tracks the secrets and configs that routes use.
pub(super) struct RouteSecrets<'a> {
    /// Content of the secrets supplied by the caller, by name.
    known: &'a BTreeMap<String, SecretText>,
    configs: &'a BTreeMap<String, String>,
    /// Content that goes into the spec.
    pub(super) used: BTreeMap<String, SecretText>,
    /// Secrets that the client has to read.
    pub(super) wanted: BTreeMap<String, ObjectSource>,
    /// Configs that the client has to read.
    pub(super) wanted_configs: BTreeMap<String, ObjectSource>,
}

impl<'a> RouteSecrets<'a> {
    pub(super) fn new(
        known: &'a BTreeMap<String, SecretText>,
        configs: &'a BTreeMap<String, String>,
    ) -> RouteSecrets<'a> {
        let (used, wanted, wanted_configs) = Default::default();
        RouteSecrets { known, configs, used, wanted, wanted_configs }
    }

    /// Returns the content of the config that holds an error page.
    pub(super) fn page(
        &mut self,
        cx: &mut Cx,
        objects: &Declared,
        name: &Spot<String>,
    ) -> Option<String> {
        if !objects.require(cx, Kind::Config, &name.value, &name.place) {
            return None;
        }
        let text = match objects.source_of(Kind::Config, &name.value) {
            None => {
                cx.later(&name.place, "an external config");
                return None;
            }
            Some(ObjectSource::Content(text)) => text.clone(),
            Some(source) => {
                self.wanted_configs.insert(name.value.clone(), source.clone());
                self.configs.get(&name.value).cloned()?
            }
        };
        if text.len() > PAGE_MAX {
            let message = format!("config \"{}\": a page has at most 64 KiB", name.value);
            cx.fail(&name.place, Reason::Range, message);
        }
        Some(text)
    }

    /// Checks that the secret holds a certificate and key for `domain`, and adds it to the spec.
    pub(super) fn certificate(
        &mut self,
        cx: &mut Cx,
        objects: &Declared,
        name: &Spot<String>,
        domain: &str,
    ) {
        let Some(text) = self.content(cx, objects, name) else { return };
        let read = PemBundle::read(text.reveal()).and_then(|bundle| match bundle.covers(domain) {
            true => Ok(bundle),
            false => Err(bundle.not_of(domain)),
        });
        let secret = &name.value;
        let bundle = match read {
            Ok(bundle) => bundle,
            Err(reason) => {
                let message = format!("secret \"{secret}\" cannot serve {domain}: {reason}");
                let problem =
                    Problem::new(ErrorCode::CertInvalid, name.place.at, &name.place.path, message);
                let problem = problem.with("secret", secret).with("domain", domain);
                return cx.push(problem.with("reason", reason));
            }
        };
        // Warn once per secret, not once per route.
        if self.used.insert(secret.clone(), text).is_none() {
            for warning in bundle.warnings {
                cx.warn(&name.place, format!("secret \"{secret}\": {warning}"));
            }
        }
    }

    /// Adds the credentials of a DNS provider to the spec.
    pub(super) fn credentials(&mut self, cx: &mut Cx, objects: &Declared, name: &Spot<String>) {
        let Some(text) = self.content(cx, objects, name) else { return };
        if text.reveal().trim().is_empty() {
            let message = format!("secret \"{}\" is empty", name.value);
            return cx.fail(&name.place, Reason::Format, message);
        }
        self.used.insert(name.value.clone(), text);
    }

    /// Returns the users and hashes of a password file.
    pub(super) fn users(
        &mut self,
        cx: &mut Cx,
        objects: &Declared,
        name: &Spot<String>,
    ) -> Option<BTreeMap<String, String>> {
        let text = self.content(cx, objects, name)?;
        match route_access::password_file(text.reveal()) {
            Ok(users) => Some(users),
            Err(line) => {
                let message = format!(
                    "secret \"{}\", line {line}: expected name:hash with a bcrypt or argon2id hash",
                    name.value
                );
                cx.fail(&name.place, Reason::Format, message);
                None
            }
        }
    }

    fn content(
        &mut self,
        cx: &mut Cx,
        objects: &Declared,
        name: &Spot<String>,
    ) -> Option<SecretText> {
        if !objects.require(cx, Kind::Secret, &name.value, &name.place) {
            return None;
        }
        match objects.source_of(Kind::Secret, &name.value) {
            None => cx.later(&name.place, "an external secret"),
            Some(ObjectSource::Content(text)) => return Some(SecretText::new(text.clone())),
            Some(source) => {
                self.wanted.insert(name.value.clone(), source.clone());
            }
        }
        self.known.get(&name.value).cloned()
    }
}
