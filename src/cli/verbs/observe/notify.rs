//! `jaco notify`: tests the channels through which the cluster sends alerts.

use crate::connect::client::Client;
use crate::output::{hanging, show};
use crate::{Failure, Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::{ChannelTestRequest, ChannelTestView, TestChannels};

/// test the channels that receive alerts
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "notify")]
pub(crate) struct Notify {
    #[argh(subcommand)]
    verb: Verb,
}

#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand)]
enum Verb {
    Test(Test),
}

/// send a test message through each alert channel
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "test")]
struct Test {
    /// the name of a channel (default: all)
    #[argh(positional, arg_name = "CHANNEL")]
    channel: Option<String>,
}

pub(crate) fn run(globals: &Globals, client: &Client, verb: Notify) -> Outcome {
    let Verb::Test(Test { channel }) = verb.verb;
    let view = client.call(TestChannels { body: ChannelTestRequest { channel } })?;
    show(globals, &view, || text(globals, &view));
    if view.channels.iter().any(|channel| channel.error.is_some()) {
        Err(Failure::Silent(1))
    } else {
        Ok(())
    }
}

fn text(globals: &Globals, view: &ChannelTestView) -> String {
    let mut text = String::new();
    for channel in &view.channels {
        let result = match &channel.error {
            None => format!("sent from {}", view.node),
            Some(error) => format!("failed: {error}"),
        };
        text += &hanging(globals, &format!("{} ({}): ", channel.name, channel.kind), &result);
    }
    for warning in &view.warnings {
        text += &hanging(globals, "warning: ", &warning.message);
    }
    if let Some(hint) = view.warnings.iter().find_map(|warning| warning.detail("hint")) {
        text += &hanging(
            globals,
            "hint: ",
            &format!("alerts are sent by the leader, which can be any node; {hint}"),
        );
    }
    text
}
