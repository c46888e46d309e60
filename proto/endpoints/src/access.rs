//! The access rules: the class of each endpoint, the subject of each call, and the scopes that
//! they need.

use jaco_model::DeploymentName;
use jaco_model::access::TokenScope;

/// The class of an endpoint, from the least to the most sensitive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Reveals no more than that a daemon runs, its version, and whether it is in a cluster.
    Public,
    /// Concerns the caller's own token, whatever its scopes.
    Authenticated,
    /// Reads states, names and logs, but no documents or values.
    Read,
    /// Reads or uploads the documents and values of a deployment, and changes nothing that runs.
    Documents,
    /// Changes one deployment.
    Operate,
    /// Adds or removes what all deployments share.
    Share,
    /// Changes nodes, tokens, settings and credentials, or destroys data.
    Admin,
    /// Changes the cluster that this host belongs to, or the CA that tokens rely on. No token may do so.
    Host,
}

/// The object of one call. A row of the table names the argument that holds it, after `on`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject<'a> {
    /// No single object, so the class alone decides. A row without `on` has this subject.
    Cluster,
    /// A list or a lookup among the objects that the caller may read.
    Visible,
    /// Content that no deployment uses yet.
    Upload,
    /// The deployment of this name, which need not exist.
    Deployment(&'a str),
    /// A deployment, `deployment/service`, replica, instance or run, which the state resolves.
    Target(&'a str),
    /// A secret or config of this deployment. One of the whole cluster needs `admin`.
    Object(&'a Option<DeploymentName>),
    /// The token of this name. Another than the caller's own needs `admin`.
    Token(&'a str),
}

impl Access {
    /// Returns true if the class concerns deployments, so that its endpoints need a [`Subject`].
    pub const fn is_per_deployment(self) -> bool {
        matches!(self, Access::Read | Access::Documents | Access::Operate)
    }

    /// Returns true if a token with this scope may call the class on at least one subject.
    pub const fn admits(self, scope: &TokenScope) -> bool {
        match self {
            Access::Public | Access::Authenticated | Access::Read => true,
            Access::Documents | Access::Operate => !matches!(scope, TokenScope::Read),
            Access::Share => matches!(scope, TokenScope::Deploy | TokenScope::Admin),
            Access::Admin => matches!(scope, TokenScope::Admin),
            Access::Host => false,
        }
    }
}
