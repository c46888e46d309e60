//! Serves the agent of one side of a refresh: it answers its requests, and carries its bytes to the
//! agent of the other side.
//!
//! An agent never sees its pipe close. The daemons find out which side has failed and why, and end
//! the agents themselves.

use crate::agent::{Connection, Session, Socket, split, unexpected};
use crate::pacing::{self, PIECE};
use futures_util::stream::FuturesUnordered;
use futures_util::{StreamExt, TryStreamExt};
use jaco_model::{ErrorCode, Fault};
use jaco_peers::rpc::{Items, Raw};
use jaco_wire::agent::Request;
use std::future::pending;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::{Mutex, mpsc};

/// One end of the stream between the nodes. Dropping it closes the stream.
pub(crate) struct Pipe {
    outgoing: mpsc::Sender<Raw>,
    incoming: Items<Raw>,
}

impl Pipe {
    /// Opens the caller's end. The other node begins its work at once.
    pub(crate) fn open(connect: impl FnOnce(Items<Raw>) -> Items<Raw>) -> Pipe {
        let (output, sent) = pacing::channel();
        Pipe::over(output, connect(sent))
    }

    pub(crate) fn over(output: mpsc::Sender<Raw>, input: Items<Raw>) -> Pipe {
        let (outgoing, pieces) = pacing::channel();
        Pipe { outgoing, incoming: pacing::pace(pieces, output, input) }
    }

    /// Returns the reason why the stream has ended.
    async fn relay(self, mut agent: UnixStream) -> Fault {
        let (from_agent, to_agent) = agent.split();
        tokio::select! {
            never = send(from_agent, &self.outgoing) => match never {},
            fault = deliver(self.incoming, to_agent) => fault,
        }
    }
}

async fn send(mut agent: impl AsyncRead + Unpin, outgoing: &mpsc::Sender<Raw>) -> ! {
    // Reading only once there is room makes whole pieces of an agent's small writes.
    while let Ok(room) = outgoing.reserve().await {
        let mut piece = Vec::with_capacity(PIECE);
        let Ok(1..) = agent.read_buf(&mut piece).await else { break };
        room.send(Raw(piece));
    }
    // The agent's first connection or the incoming items tell the reason.
    pending().await
}

async fn deliver(mut incoming: Items<Raw>, mut agent: impl AsyncWrite + Unpin) -> Fault {
    loop {
        let piece = match incoming.try_next().await {
            Ok(Some(Raw(piece))) => piece,
            Ok(None) => return closed(),
            Err(fault) => return fault,
        };
        if agent.write_all(&piece).await.is_err() {
            // The agent's first connection tells the reason.
            return pending().await;
        }
    }
}

fn closed() -> Fault {
    Fault::new(ErrorCode::NodeUnreachable, "the other node has closed the connection")
}

/// Serves an agent until the stream ends or `session` refuses a request, and returns that error.
pub(crate) async fn serve(socket: Socket, pipe: Pipe, session: &impl Session) -> Fault {
    let pipe = Mutex::new(Some(pipe));
    let mut open = FuturesUnordered::new();
    loop {
        tokio::select! {
            accepted = socket.accept() => match accepted {
                Ok(connection) => open.push(answer(connection, &pipe, session)),
                Err(fault) => return fault,
            },
            Some(answered) = open.next() => if let Err(fault) = answered { return fault },
        }
    }
}

/// Answers the requests of one connection until it closes.
async fn answer<S: Session>(
    mut connection: Connection,
    pipe: &Mutex<Option<Pipe>>,
    session: &S,
) -> Result<(), Fault> {
    while let Ok((request, payload)) = connection.receive::<Request>().await {
        if matches!(request, Request::Pipe) {
            let pipe = pipe.lock().await.take().ok_or_else(|| unexpected(&request))?;
            return Err(pipe.relay(connection.into_stream()).await);
        }
        let is_told = S::tells_refusal(&request);
        let (reply, payload) = match session.answer(request, payload).await {
            Err(fault) if !is_told => return Err(fault),
            answered => split(answered),
        };
        if connection.send(&reply, &payload).await.is_err() {
            break;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::stream;

    #[tokio::test]
    async fn both_directions_carry_more_than_their_windows_at_once() {
        let (output, replies) = pacing::channel();
        let mut handler = None;
        let caller = Pipe::open(|input| {
            handler = Some(Pipe::over(output, input));
            replies
        });
        let [(near, near_agent), (far, far_agent)] = [(); 2].map(|()| UnixStream::pair().unwrap());
        let bytes = &Vec::from_iter((0..=250_u8).cycle().take(3_000_000));
        let exchange = |mut agent: UnixStream| async move {
            let (mut reader, mut writer) = agent.split();
            let mut received = vec![0; bytes.len()];
            tokio::try_join!(writer.write_all(bytes), reader.read_exact(&mut received)).unwrap();
            received == *bytes
        };
        tokio::select! {
            are_equal = async { tokio::join!(exchange(near_agent), exchange(far_agent)) } => {
                assert_eq!(are_equal, (true, true));
            }
            fault = caller.relay(near) => panic!("{fault}"),
            fault = handler.unwrap().relay(far) => panic!("{fault}"),
        }
    }

    #[tokio::test]
    async fn the_end_of_the_stream_is_an_error_and_keeps_its_reason() {
        let full = Fault::new(ErrorCode::NoSpace, "why");
        for (items, expected) in [(vec![Err(full.clone())], full), (Vec::new(), closed())] {
            let (ours, _agent) = UnixStream::pair().unwrap();
            let pipe = Pipe::open(|_| stream::iter(items).boxed());
            assert_eq!(pipe.relay(ours).await, expected);
        }
    }
}
