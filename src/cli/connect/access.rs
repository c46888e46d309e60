//! Chooses the servers of a command and its credentials, from flags, variables and contexts.

mod ca_digest;
mod command;
#[cfg(test)]
mod tests;

pub(crate) use ca_digest::CaDigest;
pub(crate) use command::Command;

use crate::connect::contexts::{Context, Contexts, io_fault};
use crate::connect::server::Server;
use crate::user_file::{self, find_token};
use jaco_endpoints::BearerToken;
use jaco_kit::shell_quote;
use jaco_model::spec::SecretText;
use jaco_model::{ErrorCode, Fault};
use jaco_text::Form;
use std::path::{Path, PathBuf};

const DEFAULT_SOCKET: &str = "/var/run/jaco/jaco.sock";

/// The cluster's CA on a node.
const NODE_CA: &str = "/var/lib/jaco/node/ca.crt";

/// The access settings of one command.
#[derive(Clone, Debug, Default)]
pub(crate) struct Access {
    pub(crate) flags: Settings,
    pub(crate) variables: Settings,
    pub(crate) command: Command,
}

/// The values of the access flags, or of the corresponding variables.
#[derive(Clone, Debug, Default)]
pub(crate) struct Settings {
    pub(crate) server: Option<String>,
    pub(crate) context: Option<String>,
    pub(crate) socket: Option<String>,
    pub(crate) token: Option<SecretText>,
    pub(crate) token_file: Option<String>,
    pub(crate) ca_cert: Option<String>,
}

/// The servers of one cluster, and the credentials for them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Target {
    /// Tried in order; never empty.
    pub(crate) servers: Vec<Server>,
    /// The name of the context that has supplied the servers.
    pub(crate) context: Option<String>,
    pub(crate) cluster_id: Option<String>,
    pub(crate) token: Option<BearerToken>,
    pub(crate) ca: Option<CaDigest>,
    /// The user has set a token, and may expect it to limit the command.
    pub(crate) is_token_set: bool,
}

impl Target {
    pub(crate) fn of(servers: Vec<Server>) -> Target {
        Target { servers, ..Target::default() }
    }
}

impl Settings {
    /// Stores the value of a flag. Returns false if it is not an access flag.
    pub(crate) fn set(&mut self, flag: &str, value: &str) -> bool {
        let text = Some(value.to_owned());
        match flag {
            "--server" => self.server = text,
            "--context" => self.context = text,
            "--socket" => self.socket = text,
            "--token" => self.token = Some(SecretText::new(value)),
            "--token-file" => self.token_file = text,
            "--ca-cert" => self.ca_cert = text,
            _ => return false,
        }
        true
    }

    pub(crate) fn selects_server(&self) -> bool {
        self.server.is_some() || self.context.is_some() || self.socket.is_some()
    }

    pub(crate) fn has_credentials(&self) -> bool {
        self.has_token() || self.ca_cert.is_some()
    }

    pub(crate) fn has_token(&self) -> bool {
        self.token.is_some() || self.token_file.is_some()
    }

    /// Fails if a token stands in another setting, from where it would reach an error message.
    fn reject_misplaced_token(&self) -> Result<(), Fault> {
        let others = [
            ("context", &self.context),
            ("token file", &self.token_file),
            ("CA file", &self.ca_cert),
        ];
        let found = others.iter().find(|(_, value)| value.as_deref().is_some_and(resembles_token));
        found.map_or(Ok(()), |(name, _)| {
            Err(usage(format!("a token was given as the {name}"), "pass it in JACO_TOKEN"))
        })
    }
}

impl Access {
    /// Reads the variables. `variable` returns `None` for an empty one.
    pub(crate) fn from_variables(variable: impl Fn(&str) -> Option<String>) -> Access {
        let variables = Settings {
            server: variable("JACO_SERVER"),
            context: variable("JACO_CONTEXT"),
            socket: variable("JACO_SOCKET"),
            token: variable("JACO_TOKEN").map(SecretText::new),
            token_file: None,
            ca_cert: variable("JACO_CA_CERT"),
        };
        Access { variables, ..Access::default() }
    }

    /// Fails if a command for this host has a flag that promises another server or fewer rights.
    pub(crate) fn check_flags(&self) -> Result<(), Fault> {
        let Access { flags, command, .. } = self;
        let is_remote = flags.server.is_some() || flags.context.is_some() || flags.has_token();
        if is_remote && command.is_on_this_host() {
            let message = format!("`jaco {}` uses only the socket of this host", command.0);
            return Err(usage(message, "leave out the global flags for servers and tokens"));
        }
        Ok(())
    }

    /// Returns the notice that the command acts on this host, although other commands would go
    /// elsewhere.
    pub(crate) fn ignored_selection(
        &self,
        load: impl FnOnce() -> Result<Contexts, Fault>,
    ) -> Option<String> {
        if !self.command.is_mistakable() {
            return None;
        }
        let chosen = self.chosen();
        let selection = if chosen.server.is_some() {
            "the servers in JACO_SERVER".to_owned()
        } else if chosen.socket.is_some() && chosen.context.is_none() {
            return None;
        } else {
            let all = load().ok()?;
            let name = chosen.context.as_deref().or(all.current.as_deref())?;
            format!("the context {}", all.find(name)?.name)
        };
        Some(format!("`jaco {}` acts on this machine, not on {selection}.", self.command.0))
    }

    /// Returns the path of this host's socket.
    pub(crate) fn socket(&self) -> PathBuf {
        let given = self.flags.socket.as_deref().or(self.variables.socket.as_deref());
        given.unwrap_or(DEFAULT_SOCKET).into()
    }

    /// Chooses the servers. Calls `load` only if the choice depends on the contexts.
    pub(crate) fn target(
        &self,
        load: impl FnOnce() -> Result<Contexts, Fault>,
    ) -> Result<Target, Fault> {
        let socket = vec![Server::Socket(self.socket())];
        if self.command.is_on_this_host() {
            return Ok(Target::of(socket));
        }
        let chosen = self.chosen();
        chosen.reject_misplaced_token()?;
        if let Some(servers) = &chosen.server {
            return self.with_credentials(Server::list(servers)?, None);
        }
        if chosen.socket.is_some() && chosen.context.is_none() {
            return self.with_credentials(socket, None);
        }
        let all = load()?;
        let name = chosen.context.as_deref().or(all.current.as_deref());
        match name.map_or(Ok(None), |name| all.select(name))? {
            Some(context) => {
                let in_context = |fault: Fault| fault.with("context", &context.name);
                let servers = Server::list(&context.servers.join(",")).map_err(in_context)?;
                self.with_credentials(servers, Some(context))
            }
            None => self.with_credentials(socket, None),
        }
    }

    /// Returns the flag, quoted for a shell, with which another command reaches `target`. It is
    /// empty for this host's usual socket, and never holds a credential.
    pub(crate) fn flags_for(&self, target: &Target) -> String {
        let chosen = self.chosen();
        let candidates = [
            ("--server", chosen.server.as_ref()),
            ("--context", chosen.context.as_ref().or(target.context.as_ref())),
            ("--socket", self.flags.socket.as_ref()),
        ];
        let written =
            |(flag, value): (_, Option<&String>)| Some(format!("{flag} {}", shell_quote(value?)));
        candidates.into_iter().find_map(written).unwrap_or_default()
    }

    /// Returns the settings that select the servers.
    fn chosen(&self) -> &Settings {
        if self.flags.selects_server() { &self.flags } else { &self.variables }
    }

    /// Finds the token and the CA for `servers`. Only TLS uses them.
    pub(crate) fn with_credentials(
        &self,
        servers: Vec<Server>,
        context: Option<&Context>,
    ) -> Result<Target, Fault> {
        let mut target = Target {
            context: context.map(|context| context.name.clone()),
            cluster_id: context.and_then(|context| context.cluster_id.clone()),
            is_token_set: self.variables.has_token(),
            ..Target::of(servers)
        };
        if target.servers.iter().any(Server::is_tls) {
            self.flags.reject_misplaced_token()?;
            self.variables.reject_misplaced_token()?;
            target.token = self.token(context)?;
            target.is_token_set = target.token.is_some();
            target.ca = match target.token.as_ref().and_then(|token| token.ca_digest) {
                Some(digest) => Some(CaDigest(digest)),
                None => self.ca(context)?,
            };
        } else if self.flags.has_token() {
            let message = "a token limits only TLS; the socket and SSH give all rights";
            return Err(usage(message, "select a server with --server HOST[:PORT]"));
        }
        Ok(target)
    }

    fn token(&self, context: Option<&Context>) -> Result<Option<BearerToken>, Fault> {
        if let Some(path) = &self.flags.token_file {
            return parse_token(&read(path, Form::Document)?, path).map(Some);
        }
        let sources = [
            (self.flags.token.as_ref(), "--token"),
            (self.variables.token.as_ref(), "JACO_TOKEN"),
            (context.and_then(|context| context.token.as_ref()), "the context"),
        ];
        let parsed =
            |(text, origin): (Option<&SecretText>, _)| Some(parse_token(text?.reveal(), origin));
        sources.into_iter().find_map(parsed).transpose()
    }

    fn ca(&self, context: Option<&Context>) -> Result<Option<CaDigest>, Fault> {
        if let Some(digest) = context.and_then(|context| context.ca_digest.as_ref()) {
            return digest.parse().map(Some);
        }
        if let Some(pem) = context.and_then(|context| context.ca_pem.as_ref()) {
            return CaDigest::of_pem(pem, "the context's ca_pem").map(Some);
        }
        match self.flags.ca_cert.as_ref().or(self.variables.ca_cert.as_ref()) {
            Some(path) => CaDigest::of_file(path).map(Some),
            None => Ok(CaDigest::of_file(NODE_CA).ok()),
        }
    }
}

/// Parses a token. The error names `origin` and leaves out the text.
pub(crate) fn parse_token(text: &str, origin: &str) -> Result<BearerToken, Fault> {
    let token = find_token(text).and_then(|token| token.parse());
    token.map_err(|fault| fault.with("source", origin))
}

/// Returns true if `text` starts like a token.
pub(crate) fn resembles_token(text: &str) -> bool {
    text.trim_start().starts_with("JACOT-")
}

fn read(path: &str, form: Form) -> Result<String, Fault> {
    user_file::read(path, form).map_err(|error| io_fault("read", Path::new(path), &error))
}

fn usage(message: impl Into<String>, hint: &str) -> Fault {
    Fault::new(ErrorCode::Usage, message).with("hint", hint)
}
