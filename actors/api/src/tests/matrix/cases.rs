//! A valid call of each endpoint, and the row of the manual's table of scopes that it belongs to.
//!
//! The rows are assigned here by hand, so that a wrong rule in the table of endpoints fails a test.

/// A row of the table of scopes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Row {
    Anyone,
    /// Any token gets an answer, which is filtered.
    List,
    /// Reads the state of one deployment.
    Observe,
    /// Reads the documents of one deployment, or changes it.
    Deploy,
    Upload,
    Share,
    Admin,
    Socket,
}

use Row::*;

/// The endpoint, its row, the path's parameter, the query and the body.
///
/// `$` stands for a deployment, `%` for the caller's upload, `#` for its chunk and `~` for the
/// caller's name. `^` is a compose file.
pub(super) type Case = (&'static str, Row, &'static str, &'static str, &'static str);

const DOCUMENTS: &str = r#"{"documents": {"name": "$", "compose": "^"}}"#;
const VALUE: &str = r#"{"content": "%"}"#;
const CHUNKS: &str = r##"{"chunks": ["#"]}"##;
const LOGIN: &str = r#"{"registry": "example.com", "username": "u", "secret": "hush"}"#;

pub(super) const CASES: &[Case] = &[
    ("GetHealth", Anyone, "", "", ""),
    ("GetOpenApi", Anyone, "", "", ""),
    ("GetVersion", Anyone, "", "", ""),
    ("GetCluster", Anyone, "", "", ""),
    ("GetCa", List, "", "", ""),
    ("Whoami", List, "", "", ""),
    ("RevokeToken", List, "~", "", ""),
    ("GetMetrics", List, "", "", ""),
    ("ListDeployments", List, "", "", ""),
    ("GetStatus", List, "", "all=true", ""),
    ("ListReplicas", List, "", "all=true", ""),
    ("ListAudit", List, "", "", ""),
    ("ListEvents", List, "", "", ""),
    ("ListNodes", List, "", "", ""),
    ("ListVolumes", List, "", "", ""),
    ("ListNetworks", List, "", "", ""),
    ("ListClusterNetworks", List, "", "", ""),
    ("ListRoutes", List, "", "", ""),
    ("ListCertificates", List, "", "", ""),
    ("ListImages", List, "", "", ""),
    ("ListSecrets", List, "", "", ""),
    ("ListConfigs", List, "", "", ""),
    ("Why", List, "", "node=a", ""),
    ("GetHistory", Observe, "$", "", ""),
    ("ListEvents", Observe, "", "target=$", ""),
    ("Wait", Observe, "$", "timeout_ms=1", ""),
    ("GetStatus", Observe, "", "target=$", ""),
    ("GetStatus", Observe, "", "target=$/web", ""),
    ("ListReplicas", Observe, "", "deployment=$", ""),
    ("ListReplicas", Observe, "", "target=$-web-0", ""),
    ("GetReplica", Observe, "$-web-0", "", ""),
    ("Exec", Deploy, "", "target=$/web", ""),
    ("Exec", Deploy, "", "target=$-web-0.g1", ""),
    ("CopyFiles", Deploy, "", "target=$/web", r#"{"direction":"download","path":"/"}"#),
    ("ForwardPorts", Deploy, "", "target=$", ""),
    ("GetLogs", Observe, "", "target=$", ""),
    ("GetLogs", Observe, "", "target=$-web-0.g1", ""),
    ("StreamLogs", Observe, "", "", r#"{"targets": ["$"]}"#),
    ("GetStats", List, "", "", ""),
    ("GetStats", Observe, "", "target=$", ""),
    ("Why", Observe, "", "subject=$", ""),
    ("Why", Observe, "", "subject=$-web-0", ""),
    ("Why", Observe, "", "subject=$.example.com", ""),
    ("Why", Observe, "", "from=shop-web-0&to=$-web-0", ""),
    ("GetRoute", Observe, "$.example.com", "", ""),
    ("GetCertificate", Observe, "$.example.com", "", ""),
    ("GetSecret", Observe, "key", "deployment=$", ""),
    ("GetConfig", Observe, "key", "deployment=$", ""),
    ("GetDeployment", Deploy, "$", "reveal=true", ""),
    ("CompareFiles", Deploy, "$", "", ""),
    ("Plan", Deploy, "", "", DOCUMENTS),
    ("Apply", Deploy, "", "", DOCUMENTS),
    ("Rollback", Deploy, "$", "", ""),
    ("Scale", Deploy, "$", "", r#"{"services": {"web": 0}}"#),
    ("StopServices", Deploy, "$", "", r#"{"services": ["web"]}"#),
    ("StartServices", Deploy, "$", "", ""),
    ("Restart", Deploy, "", "", r#"{"target": "$"}"#),
    ("Restart", Deploy, "", "", r#"{"target": "$-web-0"}"#),
    ("DeleteDeployment", Deploy, "$", "volumes=true", ""),
    ("CreateSecret", Deploy, "new", "deployment=$", VALUE),
    ("RotateSecret", Deploy, "key", "deployment=$", VALUE),
    ("RemoveSecret", Deploy, "key", "deployment=$", ""),
    ("GetConfigValue", Deploy, "key", "deployment=$", ""),
    ("CreateConfig", Deploy, "new", "deployment=$", VALUE),
    ("RotateConfig", Deploy, "key", "deployment=$", VALUE),
    ("RemoveConfig", Deploy, "key", "deployment=$", ""),
    ("AddChunk", Upload, "", "", "value"),
    ("AddChunks", Upload, "", "", ""),
    ("FindMissingChunks", Upload, "", "", CHUNKS),
    ("AddContent", Upload, "", "", CHUNKS),
    ("PushImage", Share, "", "", r#"{"archive": "%"}"#),
    ("CreateClusterNetwork", Share, "", "", r#"{"name": "new"}"#),
    ("RemoveClusterNetwork", Share, "canary-net", "", ""),
    ("CreateSecret", Admin, "new", "", VALUE),
    ("RotateSecret", Admin, "canary-key", "", VALUE),
    ("RemoveSecret", Admin, "canary-key", "", ""),
    ("GetConfigValue", Admin, "canary-key", "", ""),
    ("CreateConfig", Admin, "new", "", VALUE),
    ("RotateConfig", Admin, "canary-key", "", VALUE),
    ("RemoveConfig", Admin, "canary-key", "", ""),
    ("IssueToken", Admin, "", "", r#"{"name": "new", "scopes": ["read"]}"#),
    ("ListTokens", Admin, "", "", ""),
    ("RevokeToken", Admin, "ci-0", "", ""),
    ("RaiseLevel", Admin, "", "", ""),
    ("TakeBackup", Admin, "", "", ""),
    ("ResumeCluster", Admin, "", "", ""),
    ("ResetKeys", Admin, "", "", r#"{"dry_run": true}"#),
    ("GetSettings", Admin, "", "", ""),
    ("ChangeSettings", Admin, "", "", r#"{"set": {"acme_email": "a@example.com"}}"#),
    ("CheckPorts", Admin, "a", "", ""),
    ("IssueJoinToken", Admin, "", "", ""),
    ("RemoveNode", Admin, "a", "", r#"{"force": true}"#),
    ("CordonNode", Admin, "a", "", ""),
    ("UncordonNode", Admin, "a", "", ""),
    ("DrainNode", Admin, "a", "", r#"{"force": true}"#),
    ("LabelNode", Admin, "a", "", r#"{"set": {"zone": "x"}}"#),
    ("RemoveVolume", Admin, "jaco_$_old", "", ""),
    ("AdoptVolume", Admin, "jaco_$_old", "", r#"{"node": "a"}"#),
    ("PruneImages", Admin, "", "", ""),
    ("RemoveImage", Admin, "$:1", "", ""),
    ("ListCredentials", Admin, "", "", ""),
    ("StoreCredential", Admin, "", "no_verify=true", LOGIN),
    ("RemoveCredential", Admin, "", "", r#"{"registry": "example.com", "deployment": "$"}"#),
    ("InitCluster", Socket, "", "", ""),
    ("JoinCluster", Socket, "", "", r#"{"peer": "a", "token": "t"}"#),
    ("RejoinCluster", Socket, "", "", ""),
    ("RecoverCluster", Socket, "", "", ""),
    ("DiscardLog", Socket, "", "", ""),
];

/// The endpoints that fail on the test's cluster, after the access check. They need an engine, a
/// CA, another node, lost keys or a node without a cluster.
pub(super) const CANNOT_SUCCEED: &[&str] = &[
    "AdoptVolume",
    "DiscardLog",
    "GetCa",
    "InitCluster",
    "IssueJoinToken",
    "IssueToken",
    "JoinCluster",
    "PushImage",
    "RecoverCluster",
    "RejoinCluster",
    "RemoveNode",
    "ResetKeys",
];
