//! `POST /v1/notify/test`: tries the alert channels of this node, and compares those of the others.

use crate::server::backend::{ChannelDigests, Membership};
use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::{ApiResult, not_found};
use futures_util::future::join_all;
use jaco_endpoints::{ChannelTestView, TestChannels};
use jaco_model::{ErrorCode, Fault};
use jaco_queries::cluster_channels;
use std::sync::Arc;

const HINT: &str =
    "set a channel for all nodes: jaco cluster set 'notify.NAME={type: slack, url_file: FILE}'";

impl Handle for TestChannels {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<ChannelTestView> {
        let state = api.state()?;
        let only = self.body.channel.as_deref();
        let Membership::Member { node: me, .. } = api.membership.borrow().clone() else {
            return Err(api.catching_up());
        };
        let node = jaco_state::host_of(&state, &me);
        let mut own = api.backend.channel_digests(&me).await?;
        if !own.keys().any(|name| only.is_none_or(|only| only == name)) {
            let name = only.unwrap_or_default();
            let message = format!("{node} has no alert channel {name}").trim_end().to_owned();
            let fault = not_found("channel", name, message).with("hint", HINT);
            return Err(fault.suggesting(name, own.keys().map(String::as_str)).into());
        }
        let channels = api.backend.test_channels(only).await;
        own.retain(|name, _| cluster_channels(&state).all(|(shared, _)| shared != name));
        let others = || state.nodes.values().filter(|other| other.id != me);
        let replies = join_all(others().map(|other| api.backend.channel_digests(&other.id))).await;
        let mut warnings = Vec::new();
        for (other, reply) in others().zip(replies) {
            let host = other.name.as_str();
            let about = |code, what| Fault::new(code, format!("{host} {what}")).with_host(host);
            match reply {
                Ok(mut theirs) => {
                    // A node that is a moment behind gets the cluster's channels by itself.
                    for (name, _) in cluster_channels(&state) {
                        if theirs.get(name).is_some_and(String::is_empty) {
                            let what = format!("cannot open the cluster's channel {name}");
                            warnings.push(about(ErrorCode::StorageFailed, what));
                        }
                        theirs.remove(name);
                    }
                    warnings.extend(
                        differences(&own, &theirs, only).map(|what| {
                            about(ErrorCode::ValidationFailed, what).with("hint", HINT)
                        }),
                    )
                }
                Err(fault) => {
                    warnings.push(about(fault.code, format!("was not checked: {}", fault.message)));
                }
            }
        }
        Ok(ChannelTestView { node, channels, warnings })
    }
}

/// Describes each channel in which another node differs, as the end of a sentence about that node.
fn differences<'a>(
    own: &'a ChannelDigests,
    theirs: &'a ChannelDigests,
    only: Option<&'a str>,
) -> impl Iterator<Item = String> {
    let names = own.keys().chain(theirs.keys().filter(|name| !own.contains_key(*name)));
    names.filter(move |name| only.is_none_or(|only| only == *name)).filter_map(|name| {
        match (own.get(name), theirs.get(name)) {
            (_, None) => Some(format!("lacks channel {name}")),
            (None, _) => Some(format!("has the additional channel {name}")),
            (_, Some(text)) if text.is_empty() => {
                Some(format!("cannot read a file of channel {name}"))
            }
            // The test itself reports a file that this node cannot read.
            (Some(own), Some(theirs)) if own.is_empty() || own == theirs => None,
            _ => Some(format!("has other settings for channel {name}")),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_difference_of_a_node_is_named() {
        let digests = |pairs: &[(&str, &str)]| -> ChannelDigests {
            pairs.iter().map(|(name, digest)| (name.to_string(), digest.to_string())).collect()
        };
        let own = digests(&[("a", "1"), ("b", "2"), ("c", "3"), ("d", "4"), ("e", "")]);
        let theirs = digests(&[("a", "1"), ("c", "9"), ("d", ""), ("e", "5"), ("f", "6")]);
        let found = |only| differences(&own, &theirs, only).collect::<Vec<_>>();
        let expected = [
            "lacks channel b",
            "has other settings for channel c",
            "cannot read a file of channel d",
            "has the additional channel f",
        ];
        assert_eq!(found(None), expected);
        assert_eq!(found(Some("b")), ["lacks channel b"]);
        assert!(found(Some("a")).is_empty());
    }
}
