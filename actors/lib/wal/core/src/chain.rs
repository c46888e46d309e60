//! [`Chain`]: the gapless WAL of one run of a server.
//!
//! The server may restart at any time without notice. So each read is followed by a check that
//! `postmaster.pid`, `pg_tblspc` and the container are unchanged, and only then are its pages used.

use crate::control::{self, PidFile, Run};
use crate::files::{below, read};
use crate::geometry::Geometry;
use crate::message::{Beginning, Message, Position, Record};
use crate::tail::{Pages, Tail};
use crate::{Layout, Obstacle, Source, archive};
use jaco_postgres::files::{OPTIONS, PID, TABLESPACES};
use jaco_wire::agent::ControlQuery;

/// The most bytes that are read of `postmaster.pid` and `postmaster.opts`.
const TEXT_BYTES_MAX: u64 = 8 << 10;

/// A reader of the WAL of one run. It must not be used after an error.
#[derive(Debug)]
pub(crate) struct Chain {
    pub(crate) layout: Layout,
    /// As in [`Source::start`].
    start: String,
    pid_file: PidFile,
    geometry: Geometry,
    tail: Tail,
    /// The position of the next message.
    position: Position,
}

impl Chain {
    /// Begins at the present end of the WAL. No other chain may have the same `id`.
    pub(crate) fn open(source: &dyn Source, layout: Layout, id: u64) -> Result<Chain, Obstacle> {
        let pid_file = match pid_file(source, &layout)? {
            Some(pid_file) if pid_file.is_ready => pid_file,
            _ => return Err(Obstacle::NotRunning),
        };
        let geometry = ask_server(source, &layout, &pid_file)?;
        let start = source.start()?;
        let tail = Tail::find(source, geometry, layout.wal.clone())?;
        let position = Position { chain: id, number: 0 };
        let chain = Chain { layout, start, pid_file, geometry, tail, position };
        chain.check_files(source)?;
        Ok(chain)
    }

    /// Fails unless the same run is in production now.
    pub(crate) fn check_server(&self, source: &dyn Source) -> Result<(), Obstacle> {
        if ask_server(source, &self.layout, &self.pid_file)? != self.geometry {
            return Err(Obstacle::NewRun);
        }
        self.check_files(source)?;
        self.check_start(source)
    }

    /// Drops the pages so far, of which none may have been sent.
    pub(crate) fn skip_to_end(&mut self, source: &dyn Source) -> Result<(), Obstacle> {
        self.tail = Tail::find(source, self.geometry, self.layout.wal.clone())?;
        Ok(())
    }

    /// Returns the message after which the standby needs no earlier one for a later recovery point.
    pub(crate) fn begin(&mut self) -> Vec<u8> {
        self.tail.forget_open_page();
        let wal = &self.layout.wal;
        let directory = (wal.part() as u16, wal.relative());
        let beginning = Beginning { geometry: self.geometry, directory, owner: self.layout.owner };
        Message::encode(self.take_position(), &Record::Begin(beginning), &[])
    }

    /// As in [`archive::progress`].
    pub(crate) fn archived(&self, source: &dyn Source) -> Option<u64> {
        archive::progress(source, self.geometry, &self.layout.wal)
    }

    /// Reads the new pages, and then makes sure that they are of this run.
    pub(crate) fn read(&mut self, source: &dyn Source) -> Result<Pages, Obstacle> {
        let pages = self.read_unconfirmed(source)?;
        if !pages.bytes.is_empty() {
            self.check_start(source)?;
        }
        Ok(pages)
    }

    /// Like [`Chain::read`]. The pages must not be used before a later [`Chain::check_start`].
    pub(crate) fn read_unconfirmed(&mut self, source: &dyn Source) -> Result<Pages, Obstacle> {
        let pages = self.tail.advance(source);
        // A restart explains a gap better than the gap does.
        self.check_files(source)?;
        pages
    }

    /// Makes the next reading begin at the first page of a segment.
    pub(crate) fn rewind_to(&mut self, segment: u64) {
        self.tail = Tail::at_segment(self.geometry, self.layout.wal.clone(), segment);
    }

    pub(crate) fn geometry(&self) -> Geometry {
        self.geometry
    }

    /// Returns a text that only chains of the same run share.
    pub(crate) fn run_digest(&self) -> String {
        let mut hasher = blake3::Hasher::new();
        for text in self.pid_file.run.iter().chain([&self.start]) {
            hasher.update(text.as_bytes()).update(&[0]);
        }
        hasher.update(self.layout.tablespaces_stamp.as_bytes()).finalize().to_string()
    }

    /// Returns the LSN up to which the pages were read as final.
    pub(crate) fn lsn(&self) -> u64 {
        self.tail.lsn()
    }

    /// As in [`Tail::present_end`]. Only a later reading shows that it is of this run.
    pub(crate) fn present_end(&self, source: &dyn Source) -> Result<u64, Obstacle> {
        self.tail.present_end(source)
    }

    pub(crate) fn position(&self) -> Position {
        self.position
    }

    pub(crate) fn take_position(&mut self) -> Position {
        let position = self.position;
        self.position = position.next();
        position
    }

    /// Fails if the run has ended. The server changes `pg_tblspc` before it writes the WAL record of
    /// that change, so no page that was read before a successful check has such a record.
    pub(crate) fn check_files(&self, source: &dyn Source) -> Result<(), Obstacle> {
        let present = pid_file(source, &self.layout)?;
        if present.is_none_or(|present| present.run != self.pid_file.run) {
            return Err(Obstacle::NewRun);
        }
        if source.stamp(&below(&self.layout.data, TABLESPACES))? != self.layout.tablespaces_stamp {
            return Err(Obstacle::TablespacesChanged);
        }
        Ok(())
    }

    pub(crate) fn check_start(&self, source: &dyn Source) -> Result<(), Obstacle> {
        if source.start()? == self.start { Ok(()) } else { Err(Obstacle::NewRun) }
    }
}

/// Returns the run of a server that is ready to be asked.
pub(crate) fn ready_run(source: &dyn Source, layout: &Layout) -> Option<Run> {
    let pid_file = pid_file(source, layout).ok()??;
    pid_file.is_ready.then_some(pid_file.run)
}

fn pid_file(source: &dyn Source, layout: &Layout) -> Result<Option<PidFile>, Obstacle> {
    let path = below(&layout.data, PID);
    Ok(PidFile::parse(&read(source.files(), &path, 0, TEXT_BYTES_MAX)?))
}

fn ask_server(
    source: &dyn Source,
    layout: &Layout,
    pid_file: &PidFile,
) -> Result<Geometry, Obstacle> {
    let options = read(source.files(), &below(&layout.data, OPTIONS), 0, TEXT_BYTES_MAX)?;
    let mut programs = Vec::from_iter(control::program_beside_server(&options));
    programs.push(jaco_postgres::control::PROGRAM.to_owned());
    let query = ControlQuery {
        programs,
        directory: pid_file.directory().to_owned(),
        uid: layout.owner.uid,
        gid: layout.owner.gid,
    };
    control::geometry(&source.control_data(&query)?)
}
