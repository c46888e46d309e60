//! The access rules: the class of each endpoint, and the classes that each role may call.

/// The class of an endpoint, from the least to the most sensitive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Reveals no more than that a daemon runs, and its version.
    Public,
    /// Reads states, names and logs, but no documents or values.
    Read,
    /// Reads or uploads the documents and values of a deployment, and changes nothing that runs.
    Documents,
    /// Changes one deployment. On a secret or config of the whole cluster, it counts as `Admin`.
    Operate,
    /// Adds or removes what all deployments share.
    Share,
    /// Changes nodes, settings and credentials, or destroys data.
    Admin,
    /// Changes the cluster that this host belongs to.
    Host,
}

/// The rights of a caller, which follow from the socket that accepted the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// A caller of the metrics port.
    Reader,
    /// A caller of the unix socket, whose file mode is the only check.
    Local,
}

impl Role {
    pub const fn may_call(self, access: Access) -> bool {
        match self {
            Role::Reader => matches!(access, Access::Public | Access::Read),
            Role::Local => true,
        }
    }
}
