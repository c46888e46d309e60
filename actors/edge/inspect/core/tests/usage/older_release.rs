//! The fields that only a node of release 0.9.0 reads.

use super::nodes::memory;
use super::{NOW, Node, deployments, sent};
use jaco_endpoints::UsageKind::Nodes;
use jaco_inspect_core::{ExcerptRequest, Window};
use serde_json::Value;

#[test]
fn the_request_and_its_reply_have_the_fields_that_it_requires() {
    let request = ExcerptRequest::new(Nodes, Window::ending(NOW, 60), deployments(1));
    let asked: Value = sent(&request);
    assert!(asked["minutes"].is_u64(), "{asked}");
    let reply: Value = sent(&Node::with((0..2).map(memory)).answer(&request));
    assert!(reply["has_window"] == true && reply["age_ms"].is_u64(), "{reply}");
}
