//! Runs `jaco` against a node over TLS, with a token.

use std::process::Command;

use anyhow::{Context, Result};

use crate::cluster::node::Node;
use crate::run::Run;

impl Node {
    /// Issues a token through the socket. `flags` are those of `token issue`.
    pub fn issue_token(&self, name: &str, flags: &[&str]) -> Result<String> {
        let issued = self.ok(&[&["token", "issue", "--name", name], flags].concat())?;
        Ok(issued["token"].as_str().context("no token")?.to_owned())
    }

    /// Builds a `jaco -o json` command that calls this node's TLS port, as a pipeline does.
    #[must_use]
    pub fn command_with_token(&self, token: &str, args: &[&str]) -> Command {
        let mut command = self.command(&[&["-o", "json"], args].concat());
        command.env_remove("JACO_SOCKET").env("JACO_TOKEN", token);
        command.env("JACO_SERVER", self.host().address().to_string());
        command
    }

    /// Runs [`Node::command_with_token`] without checking the exit code.
    pub fn with_token(&self, token: &str, args: &[&str]) -> Result<Run> {
        Run::of(&mut self.command_with_token(token, args))
    }
}
