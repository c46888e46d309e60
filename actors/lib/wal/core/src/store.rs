//! [`Store`]: keeps the WAL batches of a standby beside its volume copy, until a promotion needs them.
//!
//! Each `Begin` starts a numbered file, called a **piece**, to which the messages are appended as
//! they arrive. The seal of a recovery point names one piece. The point's WAL is that piece and all
//! that continue it without a gap. So a point and its WAL need not be written atomically: whichever
//! point the copy has after a crash, its seal selects the right WAL.

use crate::Pieces;
use crate::message::{self, HEAD_BYTES, Message, Position, Record, unexpected_message};
use crate::write_wal::{WalWriter, WriteOutcome};
use jaco_model::{Fault, WallMs};
use jaco_refresh::{Destination, History};
use jaco_wire::agent::WalCutoff;

/// The WAL that a standby has. It must not be used after an error.
///
/// A `name` is the result of [`crate::Sender::after_point`] for the point that the copy has.
#[derive(Debug)]
pub struct Store {
    /// The oldest comes first.
    pieces: Vec<Piece>,
    next_number: u64,
    /// True if this store has created the last piece. That of an earlier store may have a torn end.
    is_appending: bool,
}

/// The summary of the sound messages of one file.
#[derive(Debug)]
struct Piece {
    number: u64,
    first: Position,
    /// The position of the message that would follow.
    next: Position,
    time: Option<WallMs>,
    /// The histories of the last batch that had pages.
    histories: Vec<History>,
}

impl Store {
    /// Reads and syncs the pieces of earlier stores.
    pub fn open(files: &mut dyn Pieces) -> Result<Store, Fault> {
        let mut numbers = files.numbers()?;
        numbers.sort_unstable();
        let next_number = numbers.last().map_or(0, |number| number + 1);
        let mut pieces = Vec::new();
        for number in numbers {
            files.sync(number)?;
            match Piece::load(files, number)? {
                Some(piece) => pieces.push(piece),
                None => files.remove(number)?,
            }
        }
        Ok(Store { pieces, next_number, is_appending: false })
    }

    /// Stores the next message of the sender. It is durable when this returns.
    pub fn receive(&mut self, bytes: &[u8], files: &mut dyn Pieces) -> Result<(), Fault> {
        let message = Message::decode(bytes).ok_or_else(unexpected_message)?;
        if matches!(message.record, Record::Begin(_)) {
            files.create(self.next_number)?;
            self.pieces.push(Piece::new(self.next_number, message.position));
            self.next_number += 1;
            self.is_appending = true;
        }
        let piece = match self.pieces.last_mut() {
            Some(piece) if self.is_appending && piece.next == message.position => piece,
            _ => return Err(unexpected_message()),
        };
        files.append(bytes)?;
        // A batch without pages is synced too. After a power cut, `auto` does not trust a standby
        // whose time is before the one that its node has noted (ADR 0096).
        files.sync(piece.number)?;
        piece.add(&message);
        Ok(())
    }

    /// Removes the WAL that neither the recovery point of the copy nor one that is arriving can use.
    pub fn trim(&mut self, name: Option<&str>, files: &mut dyn Pieces) -> Result<(), Fault> {
        let wal = name.map(|name| self.wal_of(name)).unwrap_or_default();
        let mut needed = Vec::from_iter(wal.iter().map(|piece| piece.number));
        if self.is_appending {
            needed.extend(self.pieces.last().map(|piece| piece.number));
        }
        for piece in &self.pieces {
            if !needed.contains(&piece.number) {
                files.remove(piece.number)?;
            }
        }
        self.pieces.retain(|piece| needed.contains(&piece.number));
        Ok(())
    }

    /// Returns the time that the WAL reaches. It may be before the time of the recovery point.
    pub fn time(&self, name: &str) -> Option<WallMs> {
        self.wal_of(name).iter().rev().find_map(|piece| piece.time)
    }

    /// Returns the histories that a source must have reached to replace this WAL, if it has pages.
    pub fn histories(&self, name: &str) -> &[History] {
        let last = self.wal_of(name).iter().rfind(|piece| !piece.histories.is_empty());
        last.map(|piece| piece.histories.as_slice()).unwrap_or_default()
    }

    /// Writes the WAL into the copy, up to the first hole, and syncs the copy.
    ///
    /// Returns the time of the last batch that the copy now has. Repeating the call is harmless.
    pub fn write_wal(
        &self,
        name: &str,
        files: &dyn Pieces,
        copy: &mut dyn Destination,
    ) -> Result<Option<WallMs>, Fault> {
        self.write_wal_up_to(name, u64::MAX, files, copy)
    }

    /// Returns the LSN at which a promotion cuts the WAL, or `None` if it uses all of it. The
    /// files outside the data directory have `cutoff` and `files_time`.
    pub fn cut(&self, name: &str, cutoff: WalCutoff, files_time: WallMs) -> Option<u64> {
        let lead_ms = self.time(name).unwrap_or_default().0.saturating_sub(files_time.0);
        (lead_ms <= cutoff.cut_within?.0).then_some(cutoff.lsn)
    }

    /// Like [`Store::write_wal`], for the WAL before a result of [`crate::Sender::cutoff`]. The copy
    /// has the WAL up to the returned time or up to the cut-off LSN, whichever is earlier.
    pub fn write_wal_up_to(
        &self,
        name: &str,
        cutoff: u64,
        files: &dyn Pieces,
        copy: &mut dyn Destination,
    ) -> Result<Option<WallMs>, Fault> {
        let wal = self.wal_of(name);
        let Some(first) = wal.first() else { return Ok(None) };
        let mut writer = WalWriter::new(copy, first.first, cutoff);
        for piece in wal {
            let mut offset = 0;
            while let Some(message) = read_message(files, piece.number, &mut offset)? {
                if !writer.take(message)? {
                    break;
                }
            }
        }
        Ok(match writer.finish()? {
            WriteOutcome::Cut => self.time(name),
            WriteOutcome::Until(time) => time,
        })
    }

    fn wal_of(&self, name: &str) -> &[Piece] {
        let Some(first) = self.pieces.iter().rposition(|piece| piece.first.name() == name) else {
            return &[];
        };
        let pieces = &self.pieces[first..];
        let continued = pieces
            .array_windows()
            .take_while(|[one, following]| one.next == following.first)
            .count();
        &pieces[..=continued]
    }
}

impl Piece {
    fn new(number: u64, first: Position) -> Piece {
        Piece { number, first, next: first, time: None, histories: Vec::new() }
    }

    /// Returns `None` if not even the first message is sound.
    fn load(files: &dyn Pieces, number: u64) -> Result<Option<Piece>, Fault> {
        let mut offset = 0;
        let Some(first) = read_message(files, number, &mut offset)? else { return Ok(None) };
        let mut piece = Piece::new(number, first.position);
        piece.add(&first);
        while let Some(message) = read_message(files, number, &mut offset)?
            && message.position == piece.next
        {
            piece.add(&message);
        }
        Ok(Some(piece))
    }

    fn add(&mut self, message: &Message) {
        self.next = message.position.next();
        if let Record::Batch { time, histories, .. } = &message.record {
            self.time = time.or(self.time);
            if !histories.is_empty() {
                self.histories.clone_from(histories);
            }
        }
    }
}

/// Returns the message at the offset and advances that, or returns `None` at the end or at damage.
fn read_message(
    files: &dyn Pieces,
    number: u64,
    offset: &mut u64,
) -> Result<Option<Message>, Fault> {
    let mut head = [0; HEAD_BYTES];
    if !files.read(number, *offset, &mut head)? {
        return Ok(None);
    }
    let Some(length) = message::length(&head) else { return Ok(None) };
    let mut bytes = vec![0; length];
    if !files.read(number, *offset, &mut bytes)? {
        return Ok(None);
    }
    *offset += length as u64;
    Ok(Message::decode(&bytes))
}
