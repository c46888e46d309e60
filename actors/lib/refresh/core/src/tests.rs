//! Refreshes between two disks in memory.

mod base_backup;
mod crashes;
mod golden;
mod greetings;
mod kept_parts;
mod paused;
mod quiescent;
mod refusals;
mod stalled_writes;
mod standbys;

use crate::memory::{Disk, Messages};
use crate::{Demand, EntryPath, Passed, Pipe, Receiver, Sender};
use jaco_model::Fault;
use jaco_wire::agent::PassKind;

const PARTS: [&str; 2] = ["volumes/data", "volumes/logs"];

/// Returns a path in the first part.
fn path(relative: &str) -> EntryPath {
    EntryPath::new(0, relative.as_bytes()).expect("the path is plain")
}

/// Two disks and their agents.
struct Pair {
    source: Disk,
    copy: Disk,
    sender: Sender,
    receiver: Receiver,
}

impl Pair {
    fn new() -> Pair {
        Pair::of(Disk::new(1, &PARTS), Disk::new(2, &PARTS))
    }

    fn of(source: Disk, mut copy: Disk) -> Pair {
        let receiver = Receiver::open(&mut copy, [7; 32]).expect("the disk works");
        Pair { source, copy, sender: Sender::default(), receiver }
    }

    /// Replaces both agents.
    fn restart(&mut self) -> Result<(), Fault> {
        self.sender = Sender::default();
        self.receiver = Receiver::open(&mut self.copy, [8; 32])?;
        Ok(())
    }

    fn pass(&mut self, kind: PassKind) -> Result<Passed, Fault> {
        let sending = (&mut self.sender, &self.source);
        crate::memory::pass(kind, sending, (&mut self.receiver, &mut self.copy))
    }

    /// Returns the sender's messages of a pass. `meddle` gets the source once it is listed.
    fn send(
        &mut self,
        kind: PassKind,
        mut meddle: impl FnMut(&mut Disk),
    ) -> Result<Vec<Vec<u8>>, Fault> {
        let pipe = Messages::default();
        self.receiver.begin(kind, &mut self.copy, &pipe)?;
        for request in pipe.take() {
            match self.sender.receive(&request)? {
                Some(Demand::List(kind)) => self.sender.list(kind, &self.source)?,
                Some(Demand::Send(_)) => {
                    meddle(&mut self.source);
                    pipe.send(self.sender.send(&self.source, &pipe)?)?;
                }
                None => {}
            }
        }
        Ok(pipe.take())
    }

    fn deliver(&mut self, messages: &[Vec<u8>]) -> Result<Option<Passed>, Fault> {
        let mut passed = None;
        for message in messages {
            passed = self.receiver.receive(message, &mut self.copy)?;
        }
        if passed.is_some() {
            self.receiver.store_index(&mut self.copy)?;
        }
        Ok(passed)
    }

    fn is_equal(&self) -> bool {
        self.copy.contents() == self.source.contents()
    }
}
