//! The scopes of tokens, and the rights of a caller that follow from them.

use crate::name::is_deployment_name;
use crate::{DeploymentName, ErrorCode, Fault};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

/// A part of the API that a token may call. Its text is `read`, `deploy:<name>`, `deploy` or
/// `admin`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub enum TokenScope {
    /// Reads states and logs, but no documents.
    Read,
    /// Reads and changes one deployment.
    DeployOne(DeploymentName),
    /// Reads and changes all deployments.
    Deploy,
    /// Calls everything that is not restricted to the socket.
    Admin,
}

impl fmt::Display for TokenScope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TokenScope::Read => f.write_str("read"),
            TokenScope::DeployOne(name) => write!(f, "deploy:{name}"),
            TokenScope::Deploy => f.write_str("deploy"),
            TokenScope::Admin => f.write_str("admin"),
        }
    }
}

impl FromStr for TokenScope {
    type Err = Fault;

    fn from_str(text: &str) -> Result<TokenScope, Fault> {
        let invalid = |message: String| {
            Fault::new(ErrorCode::ValidationFailed, message).with("field", "scopes")
        };
        match (text, text.strip_prefix("deploy:")) {
            ("read", _) => Ok(TokenScope::Read),
            ("deploy", _) => Ok(TokenScope::Deploy),
            ("admin", _) => Ok(TokenScope::Admin),
            (_, Some(name)) if is_deployment_name(name) => Ok(TokenScope::DeployOne(name.into())),
            (_, Some(name)) => Err(invalid(format!("{name:?} cannot be the name of a deployment"))),
            (_, None) => {
                let message =
                    format!("{text:?} is not a scope; use read, deploy:<name>, deploy or admin");
                Err(invalid(message).suggesting(text, ["read", "deploy", "admin"]))
            }
        }
    }
}

impl From<TokenScope> for String {
    fn from(scope: TokenScope) -> String {
        scope.to_string()
    }
}

impl TryFrom<String> for TokenScope {
    type Error = Fault;

    fn try_from(text: String) -> Result<TokenScope, Fault> {
        text.parse()
    }
}

/// The rights of a caller. The default has none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rights {
    pub scopes: BTreeSet<TokenScope>,
    /// Allows services that can reach the host.
    pub privileged: bool,
}

impl Rights {
    /// Returns the rights of a caller on the unix socket.
    pub fn local() -> Rights {
        Rights { scopes: BTreeSet::from([TokenScope::Admin]), privileged: true }
    }

    pub fn is_admin(&self) -> bool {
        self.scopes.contains(&TokenScope::Admin)
    }

    pub fn deploys_all(&self) -> bool {
        self.is_admin() || self.scopes.contains(&TokenScope::Deploy)
    }

    pub fn deploys(&self, deployment: &DeploymentName) -> bool {
        self.deploys_all() || self.named_deployments().any(|name| name == deployment)
    }

    pub fn reads_all(&self) -> bool {
        self.deploys_all() || self.scopes.contains(&TokenScope::Read)
    }

    pub fn reads(&self, deployment: &DeploymentName) -> bool {
        self.reads_all() || self.deploys(deployment)
    }

    /// Returns true if the caller deploys some deployments, but not all.
    pub fn is_confined(&self) -> bool {
        !self.deploys_all() && self.named_deployments().next().is_some()
    }

    /// Returns the names in the `deploy:<name>` scopes.
    pub fn named_deployments(&self) -> impl Iterator<Item = &DeploymentName> {
        self.scopes.iter().filter_map(|scope| match scope {
            TokenScope::DeployOne(name) => Some(name),
            TokenScope::Read | TokenScope::Deploy | TokenScope::Admin => None,
        })
    }

    /// Returns the texts of the scopes.
    pub fn scope_names(&self) -> Vec<String> {
        self.scopes.iter().map(TokenScope::to_string).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scope_is_stored_as_its_text() {
        let json = r#"["read","deploy:shop","deploy","admin"]"#;
        let scopes: BTreeSet<TokenScope> = serde_json::from_str(json).unwrap();
        assert_eq!(serde_json::to_string(&scopes).unwrap(), json);
        for text in ["", "Admin", "deploy:", "deploy:*", "deploy:a,b", "read:shop"] {
            assert_eq!(text.parse::<TokenScope>().unwrap_err().code, ErrorCode::ValidationFailed);
        }
    }

    #[test]
    fn a_named_scope_covers_only_that_name() {
        let scopes = BTreeSet::from([TokenScope::DeployOne("shop".into())]);
        let rights = Rights { scopes, privileged: false };
        assert!(rights.is_confined() && rights.deploys(&"shop".into()));
        assert!(!rights.reads(&"shop-2".into()));
        assert!(!Rights::local().is_confined() && !Rights::default().is_confined());
    }
}
