//! The messages of a point that is read under a pause. They wait in a file until the pause has ended.

use crate::backend::locked;
use crate::point::ScratchDirectory;
use crate::room;
use jaco_kit::Stopwatch;
use jaco_model::{ByteSize, ErrorCode, Fault, Millis};
use jaco_refresh::Pipe;
use jaco_standby::{MAKE_ROOM_ON_SOURCE, SHORTEN_PAUSE, Spool};
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::sync::Mutex;

/// A file that loses its name with its directory, so that not even a killed agent leaves it behind.
pub(super) struct SpoolFile {
    file: File,
    /// The length of each message in the file.
    lengths: Mutex<Vec<usize>>,
    /// The start and the limit of the pause.
    pause: Option<(Stopwatch, Millis)>,
}

impl SpoolFile {
    pub(super) fn create(directory: &ScratchDirectory) -> Result<SpoolFile, Fault> {
        let path = directory.path().join("point");
        let file = File::options().read(true).write(true).create_new(true).open(path);
        Ok(SpoolFile { file: file.map_err(unwritable)?, lengths: Mutex::default(), pause: None })
    }
}

impl Spool for SpoolFile {
    fn limit_to(&mut self, limit: Millis) {
        self.pause = Some((Stopwatch::start(), limit));
    }

    fn check_room(&self, bytes: u64) -> Result<(), Fault> {
        let room = room::bytes_left(&self.file).map_err(|error| unwritable(error.into()))?;
        if bytes > room { Err(no_room(bytes, room)) } else { Ok(()) }
    }

    fn drain(self: Box<Self>, pipe: &dyn Pipe) -> Result<(), Fault> {
        let lengths = std::mem::take(&mut *locked(&self.lengths));
        let mut offset = 0;
        for length in lengths {
            let mut message = vec![0; length];
            self.file.read_exact_at(&mut message, offset).map_err(unwritable)?;
            offset += length as u64;
            pipe.send(message)?;
        }
        Ok(())
    }
}

impl Pipe for SpoolFile {
    fn send(&self, message: Vec<u8>) -> Result<(), Fault> {
        let mut lengths = locked(&self.lengths);
        if let Some((since, limit)) = self.pause
            && since.elapsed() > limit.std()
        {
            let bytes = lengths.iter().sum::<usize>() as u64;
            return Err(too_long(limit).with("bytes", bytes));
        }
        self.check_room(message.len() as u64)?;
        (&self.file).write_all(&message).map_err(unwritable)?;
        lengths.push(message.len());
        Ok(())
    }
}

fn too_long(limit: Millis) -> Fault {
    let message = format!(
        "the pause has reached `max_pause`, {limit}, before all files that change were read"
    );
    Fault::new(ErrorCode::PauseTooLong, message).with("hint", SHORTEN_PAUSE)
}

fn no_room(bytes: u64, room: u64) -> Fault {
    let message = format!(
        "the changes for the standby need {} on the service's node, whose disk is 90 % full after {}",
        ByteSize(bytes),
        ByteSize(room)
    );
    Fault::new(ErrorCode::NoSpace, message).with("hint", MAKE_ROOM_ON_SOURCE)
}

fn unwritable(error: io::Error) -> Fault {
    let message = format!("cannot keep the changes for the standby on the service's node: {error}");
    Fault::new(ErrorCode::StorageFailed, message)
}
