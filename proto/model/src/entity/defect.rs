//! The things that a host can be unable to do, with the sentence and the remedy for each.

use crate::{ErrorCode, Fault};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The defects of one node, each with its cause as far as it is known.
pub type Defects = BTreeMap<Defect, String>;

/// An inability of a host. A defect names an outcome, so it also covers causes that nobody has
/// foreseen. The order is that of explanation: an earlier defect may cause a later one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Defect {
    /// The data directory takes no writes.
    DiskFailing,
    /// The node answers probes, but applies no log entry. It counts as down.
    LogStalled,
    /// The engine cannot start a container that is known to be good.
    StartsFailing,
    /// The host does not forward the packets of its containers.
    PacketsDropped,
    /// The host's clock is far from cluster time.
    ClockSkew,
}

impl Defect {
    pub const ALL: [Defect; 5] = [
        Defect::DiskFailing,
        Defect::LogStalled,
        Defect::StartsFailing,
        Defect::PacketsDropped,
        Defect::ClockSkew,
    ];

    // Nodes of every version report and store these causes, and each selects a remedy. They are
    // therefore fixed values, like error codes.
    pub const DISK_FULL: &str = "the disk is full";
    pub const OVERLOADED: &str = "its processors are overloaded";
    pub const NO_FORWARDING: &str = "net.ipv4.ip_forward is 0";
    pub const NO_MESH: &str = "the mesh carries no packets to any other node";

    /// Returns the name of the condition.
    pub const fn as_str(self) -> &'static str {
        match self {
            Defect::DiskFailing => "disk_failing",
            Defect::LogStalled => "log_stalled",
            Defect::StartsFailing => "starts_failing",
            Defect::PacketsDropped => "packets_dropped",
            Defect::ClockSkew => "clock_skew",
        }
    }

    /// Returns the defect with the name of a condition.
    pub fn named(condition: &str) -> Option<Defect> {
        Defect::ALL.into_iter().find(|defect| defect.as_str() == condition)
    }

    /// Returns true if the node gets no new work and is no healthy voter. A wrong clock has neither
    /// effect, because cluster time ignores it.
    pub const fn makes_unfit(self) -> bool {
        !matches!(self, Defect::ClockSkew)
    }

    /// Returns true if the node cannot be relied on to store the log.
    pub const fn concerns_log(self) -> bool {
        matches!(self, Defect::DiskFailing | Defect::LogStalled)
    }

    /// Describes the defect of `host` for users. The hint is the remedy.
    pub fn fault(self, host: &str, cause: &str) -> Fault {
        let (code, inability) = match self {
            Defect::DiskFailing => (ErrorCode::StorageFailed, "cannot write to its disk"),
            Defect::LogStalled => (ErrorCode::StorageFailed, "does not follow the cluster's log"),
            Defect::StartsFailing => (ErrorCode::DockerError, "cannot start containers"),
            Defect::PacketsDropped => {
                (ErrorCode::NodeUnreachable, "does not pass the packets of its containers")
            }
            Defect::ClockSkew => (ErrorCode::ClockSkew, "has a wrong clock"),
        };
        Fault::new(code, format!("{host} {inability}: {cause}"))
            .with_host(host)
            .with_condition(self.as_str())
            .with("hint", self.remedy(host, &cause.to_lowercase()))
    }

    fn remedy(self, host: &str, cause: &str) -> String {
        // The literal words here are those of the kernel and the engine.
        let is_full = cause.contains("no space") || cause.contains(Defect::DISK_FULL);
        match self {
            Defect::DiskFailing if is_full => {
                format!(
                    "free space on the disk of `data_dir` on {host}, and it returns by itself; \
                     `jaco why disk {host}` shows what fills it"
                )
            }
            Defect::LogStalled if cause == Defect::OVERLOADED => format!(
                "find the load with `top` on {host}, and reduce it; suspect the disk only if this \
                 lasts after that"
            ),
            Defect::DiskFailing => format!(
                "see `dmesg` on {host}, and thaw (`fsfreeze -u`), remount or replace the disk of \
                 `data_dir`; it then returns by itself"
            ),
            Defect::LogStalled => format!(
                "check the disk of `data_dir` on {host} and `journalctl -u jaco` there, then run \
                 `systemctl restart jaco`"
            ),
            Defect::StartsFailing if is_full => {
                format!(
                    "free space on Docker's disk on {host}; `jaco why disk {host}` shows what fills it"
                )
            }
            Defect::StartsFailing if cause.contains("tables") => format!(
                "Docker's firewall rules on {host} were removed, as by `nft flush ruleset`; \
                 `systemctl restart docker` there restores them"
            ),
            Defect::StartsFailing => format!(
                "see `journalctl -u docker` on {host}; `systemctl restart docker` often helps"
            ),
            Defect::PacketsDropped if cause == Defect::NO_FORWARDING => format!(
                "run `sysctl -w net.ipv4.ip_forward=1` on {host}, and correct /etc/sysctl.d"
            ),
            Defect::PacketsDropped if cause == Defect::NO_MESH => {
                format!("allow the UDP port `wg_port` between {host} and the other nodes")
            }
            Defect::PacketsDropped => format!(
                "remove the rule that drops forwarded packets on {host}: see `iptables -S FORWARD` \
                 and `nft list ruleset`; `jaco node drain {host}` moves its replicas meanwhile"
            ),
            Defect::ClockSkew => {
                format!(
                    "set the clock of {host} and run a time service: `timedatectl set-ntp true`"
                )
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_defect_is_stored_under_the_name_of_its_condition() {
        for defect in Defect::ALL {
            assert_eq!(serde_json::to_value(defect).unwrap(), defect.as_str());
            assert_eq!(Defect::named(defect.as_str()), Some(defect));
        }
    }

    #[test]
    fn the_remedy_follows_the_cause_and_an_unknown_cause_has_one_too() {
        for (defect, cause, remedy) in [
            (Defect::DiskFailing, "No space left on device (os error 28)", "free space"),
            (Defect::DiskFailing, "Input/output error", "dmesg"),
            (Defect::LogStalled, Defect::OVERLOADED, "`top`"),
            (Defect::StartsFailing, "Failed to Setup IP tables", "were removed"),
            (Defect::StartsFailing, "runc is missing", "journalctl -u docker"),
            (Defect::PacketsDropped, "net.ipv4.ip_forward is 0", "sysctl -w"),
        ] {
            let fault = defect.fault("a", cause);
            assert!(fault.message.ends_with(cause), "{fault}");
            assert!(fault.detail("hint").unwrap().contains(remedy), "{fault:?}");
        }
    }
}
