//! Streams on connections of their own.

use std::sync::Arc;

use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use jaco_peers::rpc::{Handlers, Raw, StreamCall};
use jaco_peers::transport::{ByteStream, CallError, CallResult, Config, Transport};
use jaco_wire::peer::Method;
use tokio::sync::mpsc;

use crate::support::{Ca, Node, TIMEOUT, cluster, eventually, node_id, share_roster};

fn number(number: u32) -> CallResult {
    Ok(number.to_string().into_bytes())
}

/// Opens a stream from node 1 to node 2 whose input is written to the returned channel.
fn duplex(from: &Node, method: Method) -> (mpsc::UnboundedSender<CallResult>, ByteStream) {
    let (sender, mut receiver) = mpsc::unbounded_channel();
    let input = stream::poll_fn(move |context| receiver.poll_recv(context)).boxed();
    (sender, from.peers.stream(&node_id(2), method, Vec::new(), input))
}

async fn wait_for_ends(node: &Node, count: u64) {
    let have_ended = || (*node.handler.dropped.lock().unwrap() == count).then_some(());
    eventually("the end of the streams", have_ended).await;
}

#[tokio::test]
async fn items_arrive_in_order_and_then_the_end_or_the_error() {
    let (_ca, nodes) = cluster(2);
    let items: Vec<_> = nodes[0].count(2, Method::Logs, 1_000).collect().await;
    assert_eq!(items, (0..1_000).map(number).collect::<Vec<_>>());
    let items: Vec<_> = nodes[0].count(2, Method::Pull, 2).collect().await;
    assert_eq!(items, [number(0), number(1), Err(CallError::Refused("enough".into()))]);
    let items: Vec<_> = nodes[0].count(9, Method::Logs, 2).collect().await;
    assert_eq!(items, [Err(CallError::Unreachable)]);
}

#[tokio::test]
async fn both_sides_send_and_the_handler_goes_on_after_the_callers_end() {
    let (_ca, nodes) = cluster(2);
    let (input, mut output) = duplex(&nodes[0], Method::Ping);
    for item in [number(1), Ok(Vec::new()), Ok(vec![7; 3 << 20])] {
        input.send(item.clone()).unwrap();
        assert!(output.next().await == Some(item));
    }
    drop(input);
    assert_eq!(output.collect::<Vec<_>>().await, [Ok(b"bye".to_vec())]);
}

#[derive(serde::Serialize, serde::Deserialize)]
struct Echo;

impl StreamCall for Echo {
    const METHOD: Method = Method::Ping;
    type Input = Raw;
    type Output = Raw;
}

#[tokio::test]
async fn both_ends_run_on_the_event_loop_of_their_method() {
    let thread = || format!("{:?}", std::thread::current().id()).into_bytes();
    let runtime = tokio::runtime::Handle::current();
    let mut handlers = Handlers::default();
    handlers.run_stream_on::<Echo>(move || Some(runtime.clone()));
    handlers.stream((), move |(), _, _: Echo, input| {
        input.chain(stream::once(async move { Ok(Raw(thread())) })).boxed()
    });
    let handlers = Arc::new(handlers);
    let (_ca, nodes) = cluster(2);
    for node in &nodes {
        node.handler.typed.set(handlers.clone()).unwrap();
    }
    let input = stream::once(async move { Ok(thread()) }).boxed();
    let output = nodes[0].peers.stream(&node_id(2), Echo::METHOD, b"null".to_vec(), input);
    assert_eq!(output.collect::<Vec<_>>().await, [Ok(thread()), Ok(thread())]);
}

#[tokio::test]
async fn the_caller_goes_on_after_the_handlers_end() {
    let (_ca, nodes) = cluster(2);
    let (input, mut output) = duplex(&nodes[0], Method::Forward);
    assert_eq!(output.next().await, None);
    input.send(number(1)).unwrap();
    drop(input);
    let received = nodes[1].handler.input.lock().unwrap().take().unwrap();
    assert_eq!(received.collect::<Vec<_>>().await, [number(1)]);
}

#[tokio::test]
async fn a_cut_is_an_error_for_the_handler() {
    let (_ca, nodes) = cluster(2);
    let (input, mut output) = duplex(&nodes[0], Method::Forward);
    assert_eq!(output.next().await, None);
    let mut received = nodes[1].handler.input.lock().unwrap().take().unwrap();
    input.send(number(1)).unwrap();
    assert_eq!(received.next().await, Some(number(1)));
    drop(output);
    assert_eq!(received.collect::<Vec<_>>().await, [Err(CallError::Closed)]);
}

#[tokio::test]
async fn a_cut_is_an_error_for_the_caller() {
    let (_ca, nodes) = cluster(2);
    let mut items = nodes[0].count(2, Method::Status, 1);
    assert_eq!(items.next().await, Some(number(0)));
    nodes[1].peers.shutdown();
    assert_eq!(items.collect::<Vec<_>>().await, [Err(CallError::Closed)]);
    let again = (0..20).map(|_| nodes[0].count(2, Method::Status, 1).collect::<Vec<_>>());
    assert_eq!(join_all(again).await, vec![[Err(CallError::Unreachable)]; 20]);
}

#[tokio::test]
async fn an_item_that_fits_no_frame_is_an_error() {
    let (_ca, nodes) = cluster(2);
    let (input, mut output) = duplex(&nodes[0], Method::Ping);
    input.send(Ok(vec![0; 8 << 20])).unwrap();
    assert_eq!(output.next().await, Some(Err(CallError::Refused("an item is too large".into()))));
}

#[tokio::test]
async fn a_stalled_reader_holds_its_stream_back_and_nothing_else() {
    let (_ca, nodes) = cluster(2);
    let mut items = nodes[0].count(2, Method::ReadChunks, 100_000);
    items.next().await.unwrap().unwrap();
    let produced = || *nodes[1].handler.produced.lock().unwrap();
    // Ends once the handler has made no progress during many calls.
    let mut before = 0;
    while before != produced() {
        before = produced();
        assert!(before < 256, "{before} items of 64 KiB for a reader that took one");
        for _ in 0..200 {
            nodes[0].ping(2).await.unwrap();
        }
    }
    assert_eq!(items.by_ref().take(300).filter_map(async |item| item.ok()).count().await, 300);
    drop(items);
    wait_for_ends(&nodes[1], 1).await;
}

#[tokio::test]
async fn a_burst_of_streams_stays_below_the_handshake_limit() {
    let ca = Ca::new();
    let few = |config: &mut Config| config.limits.handshakes_per_address = 6;
    let nodes = [Node::start(1, ca.issue(1)), Node::start_with(2, ca.issue(2), few)];
    share_roster(&nodes);
    let mut streams: Vec<_> = (0..200).map(|_| nodes[0].count(2, Method::Status, 1)).collect();
    nodes[0].ping(2).await.unwrap();
    assert_eq!(join_all(streams.iter_mut().map(StreamExt::next)).await, vec![Some(number(0)); 200]);
    assert_eq!(nodes[1].peers.counters().over_handshake_limit, 0);
    assert_eq!(nodes[0].peers.counters().dialled, 201);
    drop(streams);
    wait_for_ends(&nodes[1], 200).await;
}

#[tokio::test]
async fn open_streams_are_bounded_on_both_sides_and_displace_no_call() {
    let ca = Ca::new();
    let few = |config: &mut Config| (config.limits.calls, config.limits.streams) = (1, 2);
    let nodes = [Node::start_with(1, ca.issue(1), few), Node::start(2, ca.issue(2))];
    share_roster(&nodes);
    for (from, to, limit) in [(&nodes[0], &nodes[1], 2), (&nodes[1], &nodes[0], 4)] {
        let open = || from.count(to.number, Method::Status, 1);
        let mut silent: Vec<_> = (0..limit).map(|_| open()).collect();
        for stream in &mut silent {
            assert_eq!(stream.next().await, Some(number(0)));
        }
        assert_eq!(open().next().await, Some(Err(CallError::TooMany)));
        from.ping(to.number).await.unwrap();
        drop(silent);
        wait_for_ends(to, limit).await;
        // The server releases the permit of a connection after its handler has ended.
        let reopened = async {
            while open().next().await != Some(number(0)) {
                from.ping(to.number).await.unwrap();
            }
        };
        tokio::time::timeout(TIMEOUT, reopened).await.unwrap();
    }
}

#[tokio::test]
async fn the_streams_of_one_method_displace_no_other() {
    let ca = Ca::new();
    let one = |config: &mut Config| config.limits.streams = 1;
    let nodes = [Node::start_with(1, ca.issue(1), one), Node::start(2, ca.issue(2))];
    share_roster(&nodes);
    let _open = nodes[0].count(2, Method::Status, 1);
    assert_eq!(nodes[0].count(2, Method::Status, 1).next().await, Some(Err(CallError::TooMany)));
    assert_eq!(nodes[0].count(2, Method::Logs, 1).next().await, Some(number(0)));
}

#[tokio::test]
async fn a_stalled_stream_ends_when_either_side_removes_the_other() {
    for remover in [0, 1] {
        let (_ca, nodes) = cluster(2);
        let mut items = nodes[0].count(2, Method::ReadChunks, 100_000);
        items.next().await.unwrap().unwrap();
        nodes[remover].peers.set_roster(vec![nodes[remover].entry()]);
        wait_for_ends(&nodes[1], 1).await;
        assert_eq!(items.collect::<Vec<_>>().await.pop(), Some(Err(CallError::Closed)));
    }
}
