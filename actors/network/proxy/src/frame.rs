//! One message on a control socket. Like the messages between versions, its form never changes.
//!
//! A frame has the length of its JSON and the number of its sockets, each as 32 bits in big-endian
//! order, and then the JSON. The sockets follow as `SCM_RIGHTS`, each batch with one zero byte.

use rustix::io::retry_on_intr;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, ReturnFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use socket2::Socket;
use std::io::{self, ErrorKind, IoSlice, IoSliceMut, Read, Write};
use std::mem::MaybeUninit;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;

/// The kernel's `SCM_MAX_FD`.
const BATCH_MAX: usize = 253;

/// A message with its sockets, ready to be sent.
pub(crate) struct Frame {
    json: Vec<u8>,
    sockets: Vec<Arc<Socket>>,
}

impl Frame {
    pub(crate) fn new(message: &impl Serialize, sockets: Vec<Arc<Socket>>) -> io::Result<Frame> {
        Ok(Frame { json: serde_json::to_vec(message)?, sockets })
    }

    /// Blocks.
    pub(crate) fn send(&self, mut stream: &UnixStream) -> io::Result<()> {
        let number =
            |count: usize| u32::try_from(count).map(u32::to_be_bytes).map_err(io::Error::other);
        stream.write_all([number(self.json.len())?, number(self.sockets.len())?].as_flattened())?;
        stream.write_all(&self.json)?;
        for batch in self.sockets.chunks(BATCH_MAX) {
            let batch: Vec<_> = batch.iter().map(|socket| socket.as_fd()).collect();
            let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(BATCH_MAX))];
            let mut control = SendAncillaryBuffer::new(&mut space);
            control.push(SendAncillaryMessage::ScmRights(&batch));
            let byte = [IoSlice::new(&[0])];
            retry_on_intr(|| sendmsg(stream, &byte, &mut control, SendFlags::NOSIGNAL))?;
        }
        Ok(())
    }
}

/// Reads one frame. Blocks.
pub(crate) fn receive<T: DeserializeOwned>(stream: &UnixStream) -> io::Result<(T, Vec<Socket>)> {
    let length = read_number(stream)?;
    let count = read_number(stream)? as usize;
    let mut json = Vec::new();
    if stream.take(length.into()).read_to_end(&mut json)? < length as usize {
        return Err(ErrorKind::UnexpectedEof.into());
    }
    let mut sockets = Vec::new();
    while sockets.len() < count {
        receive_batch(stream, &mut sockets)?;
    }
    Ok((serde_json::from_slice(&json)?, sockets))
}

fn read_number(mut stream: &UnixStream) -> io::Result<u32> {
    let mut bytes = [0; 4];
    stream.read_exact(&mut bytes)?;
    Ok(u32::from_be_bytes(bytes))
}

fn receive_batch(stream: &UnixStream, sockets: &mut Vec<Socket>) -> io::Result<()> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(BATCH_MAX))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let mut byte = [0];
    let mut slices = [IoSliceMut::new(&mut byte)];
    let flags = RecvFlags::CMSG_CLOEXEC;
    let received = retry_on_intr(|| recvmsg(stream, &mut slices, &mut control, flags))?;
    if received.bytes == 0 {
        return Err(ErrorKind::UnexpectedEof.into());
    }
    if received.flags.contains(ReturnFlags::CTRUNC) {
        return Err(rustix::io::Errno::MFILE.into());
    }
    for message in control.drain() {
        if let RecvAncillaryMessage::ScmRights(batch) = message {
            sockets.extend(batch.map(Socket::from));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sockets::socket_key;
    use std::net::UdpSocket;

    #[test]
    fn sockets_arrive_in_order_in_several_batches() {
        let open = |_| Arc::new(Socket::from(UdpSocket::bind("127.0.0.1:0").unwrap()));
        let sent: Vec<_> = (0..BATCH_MAX + 2).map(open).collect();
        let (sender, receiver) = UnixStream::pair().unwrap();
        Frame::new(&"sockets", sent.clone()).unwrap().send(&sender).unwrap();
        let (message, received) = receive::<String>(&receiver).unwrap();
        assert_eq!(message, "sockets");
        assert!(received.iter().map(socket_key).eq(sent.iter().map(|socket| socket_key(socket))));
    }

    #[test]
    fn a_frame_keeps_its_form_and_one_that_is_cut_short_is_an_error() {
        let (sender, mut receiver) = UnixStream::pair().unwrap();
        Frame::new(&17, Vec::new()).unwrap().send(&sender).unwrap();
        drop(sender);
        let mut bytes = Vec::new();
        receiver.read_to_end(&mut bytes).unwrap();
        assert_eq!(bytes, b"\0\0\0\x02\0\0\0\x0017");
        for short in [&bytes[..9], &bytes[..3], b"\0\0\0\x01\0\0\0\x011"] {
            let (mut sender, receiver) = UnixStream::pair().unwrap();
            sender.write_all(short).unwrap();
            drop(sender);
            assert_eq!(receive::<u8>(&receiver).unwrap_err().kind(), ErrorKind::UnexpectedEof);
        }
    }
}
