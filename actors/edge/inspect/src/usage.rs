//! Asks a node for the samples of its use.

use jaco_inspect_core::{Excerpt, ExcerptRequest};
use jaco_peers::rpc::{Call, Method};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Asks a node for some of the samples that it keeps.
#[derive(Debug, Serialize, Deserialize)]
pub struct RecallUsage(pub ExcerptRequest);

impl Call for RecallUsage {
    const METHOD: Method = Method::RecallUsage;
    const TIMEOUT: Duration = Duration::from_secs(3);
    type Reply = Excerpt;
}
