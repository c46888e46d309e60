//! The identity of a listening socket, which travels without a name.

use jaco_model::spec::Protocol;
use jaco_proxy_core::SocketKey;
use socket2::{Socket, Type};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Listening sockets by their protocol and address.
pub type SocketMap = BTreeMap<SocketKey, Arc<Socket>>;

/// Returns `None` for a socket that is neither TCP nor UDP.
pub fn socket_key(socket: &Socket) -> Option<SocketKey> {
    let protocol = match socket.r#type().ok()? {
        Type::STREAM => Protocol::Tcp,
        Type::DGRAM => Protocol::Udp,
        _ => return None,
    };
    Some((protocol, socket.local_addr().ok()?.as_socket()?))
}

pub(crate) fn with_keys(sockets: Vec<Socket>) -> impl Iterator<Item = (SocketKey, Arc<Socket>)> {
    sockets.into_iter().filter_map(|socket| Some((socket_key(&socket)?, Arc::new(socket))))
}
