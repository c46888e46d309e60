//! Sockets for requests and for events.

use futures_util::{FutureExt, StreamExt};
use jaco_kit::task;
use rtnetlink::packet_core::NetlinkMessage;
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::proto::{Connection, NetlinkUnsolicitedStream};
use rtnetlink::{Handle, MulticastGroup};
use std::io;

/// A change of the host's network, or the report that some were lost.
pub type Event = NetlinkMessage<RouteNetlinkMessage>;

/// Opens a socket for requests, which closes with the last handle.
///
/// # Errors
/// Fails if the kernel refuses the socket.
pub fn connect() -> io::Result<Handle> {
    let (connection, handle, _) = rtnetlink::new_connection()?;
    tokio::spawn(task::isolated("netlink-socket", serve(connection)));
    Ok(handle)
}

async fn serve(connection: Connection<RouteNetlinkMessage>) {
    // The pending requests and the events end with the same error, and their callers report it.
    let _ = connection.await;
}

/// A subscription, whose socket closes when it is dropped.
#[derive(Debug)]
pub struct Events(NetlinkUnsolicitedStream<RouteNetlinkMessage>);

impl Events {
    /// Subscribes to the events of these groups.
    ///
    /// # Errors
    /// Fails if the kernel refuses the socket.
    pub fn subscribe(groups: &[MulticastGroup]) -> io::Result<Events> {
        let (connection, _, events) = rtnetlink::new_multicast_connection(groups)?;
        tokio::spawn(task::isolated("netlink-events", serve(connection)));
        Ok(Events(events))
    }

    /// Waits for an event. Cancelling the wait loses none.
    ///
    /// # Errors
    /// Fails if the socket has failed. No further event follows.
    pub async fn next(&mut self) -> io::Result<Event> {
        let received = self.0.next().await.ok_or(io::ErrorKind::BrokenPipe)?;
        let (event, _sender) = received.map_err(io::Error::other)?;
        Ok(event)
    }

    /// Discards the events that have arrived already.
    pub fn skip_pending(&mut self) {
        while let Some(Ok(_)) = self.next().now_or_never() {}
    }
}
