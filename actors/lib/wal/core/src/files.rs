//! The traits through which the WAL reaches the server and the standby's disk.

use jaco_model::Fault;
use jaco_refresh::{EntryPath, Files, Stamp};
use jaco_wire::agent::ControlQuery;

/// The parts of a source, and the replica that runs the server.
pub trait Source {
    fn files(&self) -> &dyn Files;

    /// Returns true for an entry that the user has left out of the copy.
    fn is_excluded(&self, _path: &EntryPath) -> bool {
        false
    }

    /// Returns the names in a directory.
    fn names(&self, directory: &EntryPath) -> Result<Vec<String>, Fault>;

    /// Returns the present stamp of a directory, as a listing has it.
    fn stamp(&self, directory: &EntryPath) -> Result<Stamp, Fault>;

    /// Returns a text that changes with each start of the container that has answered
    /// [`Source::control_data`] last. No source outlasts a boot.
    fn start(&self) -> Result<String, Fault>;

    /// Returns the output of `pg_controldata` in the replica.
    fn control_data(&self, query: &ControlQuery) -> Result<String, Fault>;
}

/// The numbered files in which a standby keeps the WAL.
pub trait Pieces {
    /// Returns the numbers of all pieces, in any order.
    fn numbers(&self) -> Result<Vec<u64>, Fault>;

    /// Creates an empty piece, whose name is durable.
    fn create(&mut self, number: u64) -> Result<(), Fault>;

    /// Appends to the piece that was created last.
    fn append(&mut self, bytes: &[u8]) -> Result<(), Fault>;

    /// Makes the contents of a piece durable.
    fn sync(&mut self, number: u64) -> Result<(), Fault>;

    /// Fills the buffer and returns true, unless the piece is too short.
    fn read(&self, number: u64, offset: u64, buffer: &mut [u8]) -> Result<bool, Fault>;

    fn remove(&mut self, number: u64) -> Result<(), Fault>;
}

/// Returns the bytes that the file at this path has in a range now. An absent file has none.
pub(crate) fn read(
    files: &dyn Files,
    path: &EntryPath,
    offset: u64,
    length: u64,
) -> Result<Vec<u8>, Fault> {
    let Some(file) = files.open(path)? else { return Ok(Vec::new()) };
    let mut bytes = vec![0; length as usize];
    let filled = file.read(offset, &mut bytes)?;
    bytes.truncate(filled);
    Ok(bytes)
}

/// Returns the path of plain names below a directory.
pub(crate) fn below(directory: &EntryPath, names: &str) -> EntryPath {
    let mut relative = directory.relative();
    if !relative.is_empty() {
        relative.push(b'/');
    }
    relative.extend_from_slice(names.as_bytes());
    EntryPath::new(directory.part() as u16, &relative).expect("the names are plain")
}
