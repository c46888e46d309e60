//! The conditions of a node, which have three sources: the node, its defects and the cluster.

use jaco_model::entity::Defect;
use jaco_model::open_enum;

open_enum! {
    /// A circumstance of a node that is shown beside its state.
    pub enum NodeCondition {
        // Reported by the node.
        EngineUnavailable = "engine_unavailable",
        RuntimeFailing = "runtime_failing",
        ProxyFailing = "proxy_failing",
        OpenFilesExhausted = "open_files_exhausted",
        IsolationUnavailable = "isolation_unavailable",
        FirewallMissing = "firewall_missing",
        IptablesFailed = "iptables_failed",
        PoolConflict = "pool_conflict",
        PortInUse = "port_in_use",
        DnsPortInUse = "dns_port_in_use",
        DiskPressure = "disk_pressure",
        WitnessMissing = "witness_missing",

        // Defects.
        DiskFailing = "disk_failing",
        LogStalled = "log_stalled",
        StartsFailing = "starts_failing",
        PacketsDropped = "packets_dropped",
        ClockSkew = "clock_skew",

        // Broken paths.
        PathBroken = "path_broken",
        Avoided = "avoided",

        // Derived by the responding node.
        Flapping = "flapping",
        Draining = "draining",
        Drained = "drained",
        NotFollowed = "not_followed",
        Leaving = "leaving",
        Suspect = "suspect",
        /// Only in the overview. Other views have the field `schedulable`.
        Cordoned = "cordoned",
    }
}

impl From<Defect> for NodeCondition {
    fn from(defect: Defect) -> NodeCondition {
        match defect {
            Defect::DiskFailing => NodeCondition::DiskFailing,
            Defect::LogStalled => NodeCondition::LogStalled,
            Defect::StartsFailing => NodeCondition::StartsFailing,
            Defect::PacketsDropped => NodeCondition::PacketsDropped,
            Defect::ClockSkew => NodeCondition::ClockSkew,
        }
    }
}

impl NodeCondition {
    /// Returns true if a part of the node is unavailable, such as its engine. The suffix also
    /// covers the parts of another version.
    pub fn is_unavailability(&self) -> bool {
        self.as_str().ends_with("_unavailable")
    }
}
