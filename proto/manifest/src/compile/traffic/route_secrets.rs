//! Resolves the secrets and configs that routes and DNS providers refer to: certificates, password
//! files, error pages and credentials.
//!
//! Only the client can read their files. Compiling reports which ones are needed, and the client
//! sends their content to the server with the documents.

use super::route_access;
use super::route_options::PAGE_MAX;
use crate::Reason;
use crate::compile::decode::context::{Context, Spanned};
use crate::compile::deploy::secrets_configs::{Declared, Kind, ObjectSource};
use jaco_model::ErrorCode;
use jaco_model::pem_bundle::PemBundle;
use jaco_model::spec::SecretText;
use std::collections::BTreeMap;

/// Tracks the secrets and configs that routes use.
pub(crate) struct RouteSecrets<'a> {
    /// Content of the secrets supplied by the caller, by name.
    known: &'a BTreeMap<String, SecretText>,
    configs: &'a BTreeMap<String, String>,
    /// Content that goes into the spec.
    pub(crate) used: BTreeMap<String, SecretText>,
    /// Secrets that the client has to read.
    pub(crate) needed_secrets: BTreeMap<String, ObjectSource>,
    /// Configs that the client has to read.
    pub(crate) needed_configs: BTreeMap<String, ObjectSource>,
}

impl<'a> RouteSecrets<'a> {
    pub(crate) fn new(
        known: &'a BTreeMap<String, SecretText>,
        configs: &'a BTreeMap<String, String>,
    ) -> RouteSecrets<'a> {
        let (used, needed_secrets, needed_configs) = Default::default();
        RouteSecrets { known, configs, used, needed_secrets, needed_configs }
    }

    /// Returns the content of the config that holds an error page.
    pub(crate) fn page(
        &mut self,
        cx: &mut Context,
        objects: &Declared,
        name: &Spanned<String>,
    ) -> Option<String> {
        if !objects.require(cx, Kind::Config, &name.value, &name.location) {
            return None;
        }
        let text = match objects.source_of(Kind::Config, &name.value) {
            None => {
                cx.not_implemented(&name.location, "an external config");
                return None;
            }
            Some(ObjectSource::Content(text)) => text.clone(),
            Some(source) => {
                self.needed_configs.insert(name.value.clone(), source.clone());
                self.configs.get(&name.value).cloned()?
            }
        };
        if text.len() > PAGE_MAX {
            let message = format!("config \"{}\": a page must not exceed 64 KiB", name.value);
            cx.fail(&name.location, Reason::Range, message);
        }
        Some(text)
    }

    /// Checks that the secret holds a certificate and key for `domain`, and adds it to the spec.
    pub(crate) fn certificate(
        &mut self,
        cx: &mut Context,
        objects: &Declared,
        name: &Spanned<String>,
        domain: &str,
    ) {
        let Some(text) = self.content(cx, objects, name) else { return };
        let read = PemBundle::read(text.reveal()).and_then(|bundle| {
            if bundle.covers(domain) { Ok(bundle) } else { Err(bundle.mismatch_message(domain)) }
        });
        let secret = &name.value;
        let bundle = match read {
            Ok(bundle) => bundle,
            Err(reason) => {
                let message = format!("secret \"{secret}\" cannot serve {domain}: {reason}");
                let problem = name.location.problem(ErrorCode::CertInvalid, message);
                let problem = problem.with("secret", secret).with("domain", domain);
                return cx.push(problem.with("reason", reason));
            }
        };
        // Warn once per secret, not once per route.
        if self.used.insert(secret.clone(), text).is_none() {
            for warning in bundle.warnings {
                cx.warn(&name.location, format!("secret \"{secret}\": {warning}"));
            }
        }
    }

    /// Adds the credentials of a DNS provider to the spec.
    pub(crate) fn credentials(
        &mut self,
        cx: &mut Context,
        objects: &Declared,
        name: &Spanned<String>,
    ) {
        let Some(text) = self.content(cx, objects, name) else { return };
        if text.reveal().trim().is_empty() {
            let message = format!("secret \"{}\" is empty", name.value);
            return cx.fail(&name.location, Reason::Format, message);
        }
        self.used.insert(name.value.clone(), text);
    }

    /// Returns the users and hashes of a password file.
    pub(crate) fn users(
        &mut self,
        cx: &mut Context,
        objects: &Declared,
        name: &Spanned<String>,
    ) -> Option<BTreeMap<String, String>> {
        let text = self.content(cx, objects, name)?;
        match route_access::password_file(text.reveal()) {
            Ok(users) => Some(users),
            Err(line) => {
                let message = format!(
                    "secret \"{}\", line {line}: expected name:hash as htpasswd writes it",
                    name.value
                );
                cx.reject(&name.location, Reason::Format, message)
            }
        }
    }

    fn content(
        &mut self,
        cx: &mut Context,
        objects: &Declared,
        name: &Spanned<String>,
    ) -> Option<SecretText> {
        if !objects.require(cx, Kind::Secret, &name.value, &name.location) {
            return None;
        }
        match objects.source_of(Kind::Secret, &name.value) {
            None => cx.not_implemented(&name.location, "an external secret"),
            Some(ObjectSource::Content(text)) => return Some(SecretText::new(text.clone())),
            Some(source) => {
                self.needed_secrets.insert(name.value.clone(), source.clone());
            }
        }
        self.known.get(&name.value).cloned()
    }
}
