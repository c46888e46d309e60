//! Host paths that only the engine can see.

use crate::harness::Harness;
use jaco_runtime::{PathContent, path_content};

/// The lab host has its own `/root`, which is hidden from this process.
#[tokio::test]
async fn the_engine_tells_whether_a_hidden_path_exists() {
    let harness = Harness::up("paths").await;
    let script = "mkdir /root/hidden-data && touch /root/hidden-data/file";
    assert!(harness.host().command("sh").args(["-c", script]).status().unwrap().success());
    let engine = harness.engine();
    for (path, expected) in [
        ("/root/hidden-data", PathContent::Present),
        ("/root/hidden-data/file", PathContent::Present),
        ("/root/hidden-data/other", PathContent::Missing),
        ("/root/hidden-data/file/below", PathContent::Missing),
    ] {
        assert_eq!(path_content(Some(&engine), path).await, Some(expected), "{path}");
        assert_eq!(path_content(None, path).await, None, "{path}");
    }
    harness.lab.down().unwrap();
}
