//! Connects the alert channels of this node and of the cluster, and the heartbeat, to the notify
//! core, the API and the peers.

use super::{Hub, StatusChannels};
use futures_util::future::join_all;
use jaco_api::{BoxFuture, ChannelDigests, ChannelResult};
use jaco_config::{Channel, Endpoint, SecretValue};
use jaco_endpoints::ChannelKind;
use jaco_kit::task;
use jaco_kit_core::OpId;
use jaco_model::{Fault, WallMs};
use jaco_notify::{Message, Origin};
use jaco_notify_core::{Alert, Audience, Input};
use jaco_peers::rpc::{Call, DecodeError, Method, Payload};
use jaco_queries::cluster_channels;
use std::collections::BTreeMap;
use std::time::Duration;

/// The longest wait for a setting that has just been set. It is below the timeout of a peer's call.
const OPEN_TIMEOUT: Duration = Duration::from_secs(3);

/// A channel that applies on this node.
struct AlertChannel {
    kind: ChannelKind,
    /// An error if it is the cluster's, and this node cannot open it.
    channel: Result<Channel, String>,
}

impl Hub {
    /// Passes the names of the channels in this node's file to the core.
    pub(crate) fn announce_channels(&self) {
        let inner = self.inner.borrow();
        let mut names = Vec::new();
        for (name, channel) in inner.channels.notify.borrow().iter() {
            names.push((name.clone(), Audience::of_type(channel.kind())));
        }
        inner.shells.notify.send(Input::Channels(names));
    }

    /// Passes the verdicts on the survival of the deployments to the core.
    pub(super) fn survey(&self, op: OpId) {
        let inner = self.inner.borrow();
        let surveys = inner.channels.surveys.clone();
        let state = inner.channels.state.borrow().clone();
        let core = inner.shells.notify.clone();
        task::spawn_local(task::operation(async move {
            core.send(Input::Surveyed { op, survey: surveys.recent(state).await });
        }));
    }

    /// Makes one attempt in a task, and passes its result to the core.
    pub(super) fn send_alert(&self, op: OpId, name: String, alert: Alert) {
        let inner = self.inner.borrow();
        let status = inner.channels.clone();
        let message = Message::alert(inner.channels.origin(), alert);
        let core = inner.shells.notify.clone();
        task::spawn_local(task::operation(async move {
            let result = match status.alert_channels().await.remove(&name) {
                Some(AlertChannel { channel, .. }) => {
                    jaco_notify::send(name, channel, message).await
                }
                None => Err("the channel was removed".to_owned()),
            };
            core.send(Input::Sent { op, result });
        }));
    }

    /// Makes one call in a task, and passes its result to the core.
    pub(super) fn call_heartbeat(&self, op: OpId) {
        let inner = self.inner.borrow();
        let status = inner.channels.clone();
        let core = inner.shells.notify.clone();
        task::spawn_local(task::operation(async move {
            let result = jaco_notify::call_heartbeat(status.heartbeat_endpoint().await).await;
            core.send(Input::HeartbeatCalled { op, result });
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
        let only = only.map(str::to_owned);
        let status = self.clone();
        Box::pin(async move {
            let mut channels = status.alert_channels().await;
            channels.retain(|name, _| only.as_ref().is_none_or(|only| only == name));
            let tests = channels.into_iter().map(|(name, AlertChannel { kind, channel })| {
                let sent = jaco_notify::send(name.clone(), channel, message.clone());
                async { ChannelResult { name, kind, error: sent.await.err() } }
            });
            join_all(tests).await
        })
    }

    /// Returns the channels of the cluster, and those of this node's file that have other names.
    async fn alert_channels(&self) -> BTreeMap<String, AlertChannel> {
        self.await_opened_settings().await;
        let mut channels = BTreeMap::new();
        for (name, channel) in self.notify.borrow().clone() {
            channels
                .insert(name, AlertChannel { kind: channel.kind().into(), channel: Ok(channel) });
        }
        let state = self.state.borrow().clone();
        for (name, record) in cluster_channels(&state) {
            let channel =
                self.secret_settings.borrow().value_of(record).and_then(|value| match value {
                    SecretValue::Channel(channel) => Ok(channel),
                    _ => Err(format!("{} is not a channel", record.key)),
                });
            let kind = record.type_name.as_str().into();
            channels.insert(name.to_owned(), AlertChannel { kind, channel });
        }
        channels
    }

    async fn heartbeat_endpoint(&self) -> Result<Endpoint, String> {
        self.await_opened_settings().await;
        let state = self.state.borrow().clone();
        let record = state.heartbeat().ok_or("the heartbeat was removed")?;
        match self.secret_settings.borrow().value_of(record)? {
            SecretValue::Heartbeat(endpoint) => Ok(endpoint),
            _ => Err(format!("{} is not a URL", record.key)),
        }
    }

    async fn await_opened_settings(&self) {
        let mut updates = self.secret_settings.subscribe();
        let is_current = updates.wait_for(|opened| opened.is_for(&self.state.borrow()));
        drop(tokio::time::timeout(OPEN_TIMEOUT, is_current).await);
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
    pub(crate) async fn serve(self, status: StatusChannels) -> Result<ChannelDigests, Fault> {
        let channels = status.alert_channels().await;
        let digest_all = move || {
            let mut digests = ChannelDigests::new();
            for (name, AlertChannel { channel, .. }) in channels {
                let digest = channel.and_then(|channel| jaco_notify::fingerprint(&channel));
                digests.insert(name, digest.unwrap_or_default());
            }
            digests
        };
        Ok(task::blocking(digest_all).await)
    }
}
