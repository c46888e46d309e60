//! The advice on what a cluster lacks for production.

use jaco_model::open_enum;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// One finding about a topic. Each topic but `logs` and `reboot` has at least one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Advice {
    pub topic: AdviceTopic,
    pub result: AdviceResult,
    /// The finding, in whole sentences.
    pub message: String,
    /// The remedy, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<AdviceStep>,
}

/// One step of a remedy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AdviceStep {
    /// The instruction, without a final punctuation mark.
    pub text: String,
    /// The commands to run, or the lines to add to a file.
    pub lines: Vec<String>,
}

open_enum! {
    /// A thing that a cluster needs for production.
    pub enum AdviceTopic {
        Voters = "voters",
        Alerts = "alerts",
        DataBackups = "data_backups",
        ClusterBackup = "cluster_backup",
        Standbys = "standbys",
        Entry = "entry",
        Logs = "logs",
        Heartbeat = "heartbeat",
        Reboot = "reboot",
    }
}

open_enum! {
    /// The kind of a finding. It is `not_checked` if the facts are hidden from the caller, or a node
    /// has not sent them.
    pub enum AdviceResult {
        Fine = "fine",
        ToDo = "to_do",
        NotChecked = "not_checked",
        /// A gap that may be intended. It does not count against production.
        Notice = "notice",
    }
}

impl Advice {
    pub fn fine(topic: AdviceTopic, message: impl Into<String>) -> Advice {
        Advice { topic, result: AdviceResult::Fine, message: message.into(), steps: Vec::new() }
    }

    pub fn to_do(topic: AdviceTopic, message: impl Into<String>) -> Advice {
        Advice { result: AdviceResult::ToDo, ..Advice::fine(topic, message) }
    }

    pub fn notice(topic: AdviceTopic, message: impl Into<String>) -> Advice {
        Advice { result: AdviceResult::Notice, ..Advice::fine(topic, message) }
    }

    pub fn not_checked(topic: AdviceTopic, message: impl Into<String>) -> Advice {
        Advice { result: AdviceResult::NotChecked, ..Advice::fine(topic, message) }
    }

    /// Appends a step to the remedy.
    #[must_use]
    pub fn step(mut self, text: &str, lines: impl IntoIterator<Item: Into<String>>) -> Advice {
        let lines = lines.into_iter().map(Into::into).collect();
        self.steps.push(AdviceStep { text: text.to_owned(), lines });
        self
    }
}
