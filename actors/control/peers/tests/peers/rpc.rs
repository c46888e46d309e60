//! Typed calls and streams, to a peer and to the own node.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use jaco_liveness_core::Heartbeat;
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_peers::rpc::{
    Call, Empty, Forward, ForwardReply, Handlers, Method, Payload, Ping, ReadIndex, Removed, Rpc,
    StreamCall,
};
use serde::{Deserialize, Serialize};

use crate::support::{Node, TIMEOUT, cluster, node_id};

#[derive(Serialize, Deserialize)]
struct Halve {
    halve: u32,
}

impl Call for Halve {
    const METHOD: Method = Method::Content;
    const TIMEOUT: Duration = TIMEOUT;
    type Reply = u32;
}

/// Shares its method with [`Halve`].
#[derive(Serialize, Deserialize)]
struct Greet {
    greet: String,
}

impl Call for Greet {
    const METHOD: Method = Method::Content;
    const TIMEOUT: Duration = TIMEOUT;
    type Reply = (String, NodeId);
}

/// Has that method too, but no handler.
#[derive(Serialize, Deserialize)]
struct Unheard;

impl Call for Unheard {
    const METHOD: Method = Method::Content;
    const TIMEOUT: Duration = TIMEOUT;
    type Reply = ();
}

#[derive(Serialize, Deserialize)]
struct Multiply(u32);

impl StreamCall for Multiply {
    const METHOD: Method = Method::Logs;
    type Input = u32;
    type Output = u32;
}

fn odd() -> Fault {
    Fault::new(ErrorCode::ValidationFailed, "odd").with("field", "halve")
}

/// Starts two nodes with the same handlers, and returns the client of the first.
fn start() -> (Vec<Node>, Rpc) {
    let mut handlers = Handlers::default();
    handlers.call((), async |(), _, Halve { halve }| {
        halve.is_multiple_of(2).then_some(halve / 2).ok_or_else(odd)
    });
    handlers.call((), async |(), from, Greet { greet }| Ok((greet, from)));
    handlers
        .stream((), |(), _, Multiply(by), input| input.map_ok(move |number| number * by).boxed());
    let handlers = Arc::new(handlers);
    let (_, nodes) = cluster(2);
    nodes[1].handler.typed.set(handlers.clone()).unwrap();
    let rpc = Rpc::new(|_| "host".to_owned());
    rpc.set_own(node_id(1), handlers);
    rpc.set_transport(nodes[0].peers.clone());
    (nodes, rpc)
}

#[tokio::test]
async fn the_own_node_answers_like_a_peer_but_without_a_connection() {
    let (nodes, rpc) = start();
    for (node, dialled) in [(node_id(1), 0), (node_id(2), 2)] {
        assert_eq!(rpc.call(&node, Halve { halve: 4 }).await, Ok(2));
        assert_eq!(rpc.call(&node, Halve { halve: 3 }).await, Err(odd()));
        let greeting = rpc.call(&node, Greet { greet: "hi".into() }).await;
        assert_eq!(greeting, Ok(("hi".into(), node_id(1))));
        assert_eq!(rpc.call(&node, Unheard).await.unwrap_err().code, ErrorCode::VersionSkew);
        assert_eq!(rpc.call(&node, Removed).await.unwrap_err().code, ErrorCode::VersionSkew);
        let input = stream::iter([Ok(1), Ok(2), Err(odd())]).boxed();
        let output: Vec<_> = rpc.duplex(&node, Multiply(3), input).collect().await;
        assert_eq!(output, [Ok(3), Ok(6), Err(odd())]);
        assert_eq!(nodes[0].peers.counters().dialled, dialled);
    }
}

#[tokio::test]
async fn an_error_names_the_host_and_says_whether_the_request_may_have_run() {
    let (nodes, rpc) = start();
    let unsent = rpc.call(&node_id(9), Halve { halve: 4 }).await.unwrap_err();
    assert_eq!(unsent.message, "host: the node cannot be reached");
    assert_eq!((unsent.code, unsent.detail("outcome")), (ErrorCode::NodeUnreachable, None));
    let input = stream::iter([Ok(1)]).chain(stream::pending()).boxed();
    let mut output = rpc.duplex(&node_id(2), Multiply(3), input);
    assert_eq!(output.next().await, Some(Ok(3)));
    nodes[1].peers.shutdown();
    let cut = output.next().await.unwrap().unwrap_err();
    assert_eq!((cut.code, cut.detail("outcome")), (ErrorCode::NodeUnreachable, Some("unknown")));
}

#[test]
fn the_calls_of_0_1_keep_their_bytes() {
    let methods = [Forward::METHOD, ReadIndex::METHOD, Ping::METHOD, Removed::METHOD];
    assert_eq!(methods.map(Method::number), [1, 2, 3, 11]);
    assert_eq!(Forward(vec![1, 255]).encode(), [1, 255]);
    assert!([ReadIndex.encode(), Removed.encode(), Empty.encode()].iter().all(Vec::is_empty));
    assert_eq!(<ReadIndex as Call>::Reply::encode(12), b"12");
    let reply = ForwardReply { index: 7, result: Err(Fault::new(ErrorCode::NoLeader, "no")) };
    assert_eq!(
        reply.encode(),
        br#"{"index":7,"result":{"Err":{"code":"no_leader","message":"no"}}}"#
    );
    let heartbeat = Heartbeat { epoch: 3, ..Heartbeat::default() };
    assert_eq!(Ping::decode(br#"{"epoch":3}"#.to_vec()).unwrap().0, heartbeat);
    assert_eq!(Ping(heartbeat.clone()).encode(), Heartbeat::encode(&heartbeat));
}
