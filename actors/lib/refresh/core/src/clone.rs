//! A refresh within one process, whose sender hands each message straight to its receiver.

use crate::memory::Messages;
use crate::{Demand, Destination, Files, Pipe, Receiver, Sender};
use jaco_model::Fault;
use jaco_wire::agent::PassKind;
use std::sync::{Mutex, PoisonError};

/// Makes `clones` equal to `originals`, which nothing may change meanwhile, and syncs them. The key
/// must be random.
///
/// The clones are written directly, because a journal would need their room a second time. So they
/// are whole only once this returns, and a repeated call writes only what they lack. Without room for
/// all files, it fails with `no_space` before it writes any.
pub fn clone_files(
    originals: &dyn Files,
    clones: &mut (dyn Destination + Send),
    key: [u8; 32],
) -> Result<(), Fault> {
    let mut receiver = Receiver::open(clones, key)?;
    let requests = Messages::default();
    receiver.begin(PassKind::Live, clones, &requests)?;
    let pipe = DirectPipe(Mutex::new((receiver, clones)));
    let mut sender = Sender::default();
    for request in requests.take() {
        match sender.receive(&request)? {
            Some(Demand::List(kind)) => sender.list(kind, originals)?,
            Some(Demand::Send(_)) => pipe.send(sender.send(originals, &pipe)?)?,
            None => {}
        }
    }
    Ok(())
}

/// Several threads of the sender read at once, and take turns here.
struct DirectPipe<'a>(Mutex<(Receiver, &'a mut (dyn Destination + Send))>);

impl Pipe for DirectPipe<'_> {
    fn send(&self, message: Vec<u8>) -> Result<(), Fault> {
        let (receiver, clones) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        receiver.receive(&message, *clones).map(drop)
    }
}
