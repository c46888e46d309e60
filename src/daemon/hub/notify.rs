//! Connects the alert channels of this node to the notify core, the API and the peers.

use super::{Hub, StatusChannels};
use crate::config::Channels;
use futures_util::future::join_all;
use jaco_api::{BoxFuture, ChannelDigests, ChannelResult};
use jaco_config::{Channel, HookFormat};
use jaco_endpoints::ChannelKind;
use jaco_kit::task;
use jaco_kit_core::OpId;
use jaco_model::{Fault, WallMs};
use jaco_notify::{Message, Origin};
use jaco_notify_core::{Alert, Input};
use jaco_peers::rpc::{Call, DecodeError, Method, Payload};
use std::time::Duration;
use tokio::sync::watch;

impl Hub {
    /// Passes the names of the current channels to the core.
    pub(crate) fn announce_channels(&self) {
        let inner = self.inner.borrow();
        let names = inner.channels.notify.borrow().keys().cloned().collect();
        inner.shells.notify.send(Input::Channels(names));
    }

    /// Makes one attempt in a task, and passes its result to the core.
    pub(super) fn send_alert(&self, op: OpId, name: String, alert: Alert) {
        let inner = self.inner.borrow();
        let channel = inner.channels.notify.borrow().get(&name).cloned();
        let message = Message::alert(inner.channels.origin(), alert);
        let core = inner.shells.notify.clone();
        actix::spawn(task::operation(async move {
            let result = match channel {
                Some(channel) => jaco_notify::send(name, channel, message).await,
                None => Err("a reload has removed the channel".to_owned()),
            };
            core.send(Input::Sent { op, result });
        }));
    }
}

impl StatusChannels {
    /// Sends a test message through all channels at once, or only through the one called `only`.
    pub(crate) fn test_channels(
        &self,
        only: Option<&str>,
        now: WallMs,
    ) -> BoxFuture<Vec<ChannelResult>> {
        let message = Message::test(self.origin(), now);
        let mut tests: Vec<BoxFuture<ChannelResult>> = Vec::new();
        for (name, channel) in self.notify.borrow().iter() {
            if only.is_none_or(|only| only == name) {
                let name = name.clone();
                let kind = channel_kind(channel);
                let sent = jaco_notify::send(name.clone(), channel.clone(), message.clone());
                tests.push(Box::pin(async {
                    ChannelResult { name, kind, error: sent.await.err() }
                }));
            }
        }
        Box::pin(join_all(tests))
    }

    fn origin(&self) -> Origin {
        let me = self.me();
        let state = self.state.borrow();
        let Some((me, cluster)) = me.zip(state.cluster.as_ref()) else { return Origin::default() };
        Origin {
            cluster: cluster.name.clone(),
            cluster_id: cluster.cluster_id.to_string(),
            node: jaco_state::host_of(&state, &me),
        }
    }
}

fn channel_kind(channel: &Channel) -> ChannelKind {
    match channel {
        Channel::Email(_) => ChannelKind::Email,
        Channel::Hook(hook) => match hook.format {
            HookFormat::Json => ChannelKind::Webhook,
            HookFormat::Slack => ChannelKind::Slack,
            HookFormat::Discord => ChannelKind::Discord,
            HookFormat::Ntfy => ChannelKind::Ntfy,
        },
    }
}

/// Asks a node for the digests of its channels.
pub(crate) struct DigestChannels;

impl Call for DigestChannels {
    const METHOD: Method = Method::Channels;
    const TIMEOUT: Duration = Duration::from_secs(5);
    type Reply = ChannelDigests;
}

impl Payload for DigestChannels {
    fn encode(self) -> Vec<u8> {
        Vec::new()
    }

    fn decode(_: Vec<u8>) -> Result<DigestChannels, DecodeError> {
        Ok(DigestChannels)
    }
}

impl DigestChannels {
    pub(crate) async fn serve(
        self,
        channels: watch::Receiver<Channels>,
    ) -> Result<ChannelDigests, Fault> {
        let channels = channels.borrow().clone();
        let digest_all = move || {
            let mut digests = ChannelDigests::new();
            for (name, channel) in &channels {
                digests.insert(name.clone(), jaco_notify::fingerprint(channel).unwrap_or_default());
            }
            digests
        };
        Ok(task::blocking(digest_all).await)
    }
}
