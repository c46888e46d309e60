//! The two directions of one connection of a WAL receiver.

use crate::agent::Connection;
use bytes::{Buf, Bytes, BytesMut};
use jaco_wire::agent::{
    Lengths, WalChunk, WalReceiverNews, WalReceiverObstacle, WalReceiverOrder, WalReceiverReply,
    encode,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};

/// The least room for one read.
const READ_BYTES: usize = 64 << 10;

/// The messages of the WAL receiver.
#[derive(Debug)]
pub(super) struct Replies {
    socket: OwnedReadHalf,
    received: BytesMut,
}

/// The messages of the daemon. Dropping it takes the order back.
#[derive(Debug)]
pub(super) struct Orders(OwnedWriteHalf);

pub(super) fn split(connection: Connection) -> (Replies, Orders) {
    let (socket, orders) = connection.into_stream().into_split();
    (Replies { socket, received: BytesMut::new() }, Orders(orders))
}

impl Replies {
    /// Waits for the next news and its payload. Cancel safe.
    pub(super) async fn next(&mut self) -> Result<(WalReceiverNews, Bytes), WalReceiverObstacle> {
        loop {
            if let Some((reply, payload)) = self.take_frame()? {
                return Ok((reply?, payload));
            }
            self.received.reserve(READ_BYTES);
            if let Ok(0) | Err(_) = self.socket.read_buf(&mut self.received).await {
                return Err(lost());
            }
        }
    }

    fn take_frame(&mut self) -> Result<Option<(WalReceiverReply, Bytes)>, WalReceiverObstacle> {
        let Some(&start) = self.received.first_chunk() else { return Ok(None) };
        let Lengths { message, payload } = Lengths::decode(start).map_err(|_| out_of_turn())?;
        if message.max(payload) > WalChunk::BYTES_MAX {
            return Err(out_of_turn());
        }
        if self.received.len() < start.len() + message + payload {
            return Ok(None);
        }
        self.received.advance(start.len());
        let reply = serde_json::from_slice(&self.received.split_to(message));
        let payload = self.received.split_to(payload).freeze();
        Ok(Some((reply.map_err(|_| out_of_turn())?, payload)))
    }
}

impl Orders {
    pub(super) async fn send(
        &mut self,
        order: WalReceiverOrder,
    ) -> Result<(), WalReceiverObstacle> {
        let frame = encode(&order, 0).expect("an order is small");
        self.0.write_all(&frame).await.map_err(|_| lost())
    }
}

pub(super) fn lost() -> WalReceiverObstacle {
    WalReceiverObstacle::NoWalReceiver("the WAL receiver has ended".to_owned())
}

pub(super) fn out_of_turn() -> WalReceiverObstacle {
    WalReceiverObstacle::NoWalReceiver("the WAL receiver has sent an unexpected message".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[tokio::test]
    async fn a_frame_survives_cancelled_reads_and_an_oversized_one_is_refused() {
        let (daemon, wal_receiver) = Connection::pair();
        let (mut replies, _orders) = split(daemon);
        let mut wal_receiver = wal_receiver.into_stream();
        let news = WalReceiverNews::Wal(WalChunk { start: 1, written: 2 });
        let reply = WalReceiverReply::Ok(news.clone());
        for byte in encode(&reply, 1).unwrap() {
            wal_receiver.write_u8(byte).await.unwrap();
            replies.socket.readable().await.unwrap();
            assert!(replies.next().now_or_never().is_none());
        }
        wal_receiver.write_u8(b'x').await.unwrap();
        assert_eq!(replies.next().await, Ok((news, Bytes::from("x"))));
        wal_receiver.write_all(&encode(&reply, WalChunk::BYTES_MAX + 1).unwrap()).await.unwrap();
        assert_eq!(replies.next().await, Err(out_of_turn()));
    }
}
