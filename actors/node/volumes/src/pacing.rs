//! Sends the pieces of a stream between nodes within a [`Window`], and acknowledges those of the other end.
//!
//! An empty item acknowledges the oldest piece, once the reader has taken it.

mod window;

use futures_util::{StreamExt, stream};
use jaco_kit::{Stopwatch, task};
use jaco_model::Fault;
use jaco_peers::rpc::{Items, Raw};
use std::collections::VecDeque;
use std::task::Context;
use tokio::sync::mpsc;
use window::Window;

/// The longest item, which takes 26 ms at 10 Mbit/s. No piece is empty.
pub(crate) const PIECE: usize = 32 << 10;
/// Items that wait between two tasks.
const QUEUED_ITEMS: usize = 4;

/// Sends `pieces` to `output`, and returns the pieces of `input`. Dropping those ends both.
pub(crate) fn pace(pieces: Items<Raw>, output: mpsc::Sender<Raw>, input: Items<Raw>) -> Items<Raw> {
    let (reader, mut received) = mpsc::channel(QUEUED_ITEMS);
    let exchange = tokio::spawn(task::isolated("pacing", async move {
        if let Err(fault) = exchange(pieces, output, input, &reader).await {
            // The reader may be gone.
            let _ = reader.send(Err(fault)).await;
        }
    }));
    let abort = task::AbortOnDrop::of(&exchange);
    let next = move |context: &mut Context<'_>| {
        // The stream owns this guard, so the exchange ends with it.
        let _abort = &abort;
        received.poll_recv(context)
    };
    stream::poll_fn(next).boxed()
}

/// Returns a sender, and the items that it sends.
pub(crate) fn channel() -> (mpsc::Sender<Raw>, Items<Raw>) {
    let (sender, mut items) = mpsc::channel(QUEUED_ITEMS);
    (sender, stream::poll_fn(move |context| items.poll_recv(context)).map(Ok).boxed())
}

/// Runs until `input` ends. It never stops reading, because acknowledgements arrive behind pieces.
/// The windows of both ends bound its queues.
async fn exchange(
    pieces: Items<Raw>,
    output: mpsc::Sender<Raw>,
    mut input: Items<Raw>,
    reader: &mpsc::Sender<Result<Raw, Fault>>,
) -> Result<(), Fault> {
    let mut pieces = pieces.fuse();
    let mut window = Window::new();
    let stopwatch = Stopwatch::start();
    let mut unsent = VecDeque::new();
    let mut unread = VecDeque::new();
    loop {
        tokio::select! {
            item = input.next() => match item.transpose()? {
                Some(Raw(bytes)) if bytes.is_empty() => window.acknowledge(stopwatch.elapsed()),
                Some(piece) => unread.push_back(piece),
                None => return Ok(()),
            },
            Ok(room) = reader.reserve(), if !unread.is_empty() => {
                room.send(Ok(unread.pop_front().expect("the branch requires a piece")));
                unsent.push_front(Raw(Vec::new()));
            }
            Some(piece) = pieces.next(), if window.has_room() => {
                let piece = piece?;
                window.send(piece.0.len(), stopwatch.elapsed());
                unsent.push_back(piece);
            }
            // The input tells why the output takes no more.
            Ok(room) = output.reserve(), if !unsent.is_empty() => {
                room.send(unsent.pop_front().expect("the branch requires an item"));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[tokio::test]
    async fn a_full_window_waits_for_an_acknowledgement_and_still_sends_its_own() {
        let pieces = stream::repeat_with(|| Ok(Raw(vec![1; PIECE]))).boxed();
        let (output, mut sent) = channel();
        let (peer, input) = channel();
        let mut received = pace(pieces, output, input);
        assert_eq!(sent.next().await.unwrap().unwrap().0.len(), PIECE);
        peer.send(Raw(vec![2])).await.unwrap();
        assert_eq!(received.next().await.unwrap().unwrap().0, [2]);
        assert!(sent.next().await.unwrap().unwrap().0.is_empty());
        assert!(sent.next().now_or_never().is_none());
        peer.send(Raw(Vec::new())).await.unwrap();
        assert_eq!(sent.next().await.unwrap().unwrap().0.len(), PIECE);
    }
}
