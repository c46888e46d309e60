//! The request and the reply of a test of the alert channels.

use jaco_model::{Fault, open_enum};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Selects the channels to test.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ChannelTestRequest {
    /// The name of one channel; without it, all.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub channel: Option<String>,
}

/// The outcome of a test.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ChannelTestView {
    /// The node that sent the messages.
    pub node: String,
    /// By name.
    pub channels: Vec<ChannelResult>,
    /// The nodes that would not send the same if they led, or that could not be asked.
    pub warnings: Vec<Fault>,
}

/// The outcome of one test message.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ChannelResult {
    pub name: String,
    #[serde(rename = "type")]
    pub kind: ChannelKind,
    /// The reason why the message was not delivered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

open_enum! {
    /// The kind of an alert channel.
    pub enum ChannelKind {
        Webhook = "webhook",
        Slack = "slack",
        Discord = "discord",
        Ntfy = "ntfy",
        Email = "email",
    }
}
