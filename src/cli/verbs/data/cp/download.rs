//! Copies out of a container.

use super::archive::{for_each_entry, leaves_destination, naming, relay};
use super::transfer::{self, Node, failed};
use super::unpack::{parent, unpack};
use super::{Cp, STREAM};
use crate::connect::client::Client;
use crate::output::{Destination, Stream};
use crate::{Failure, Globals, Outcome};
use jaco_endpoints::frame::READ_SIZE;
use jaco_endpoints::{
    CopyFiles, CopyRequest, CopySource, PathKind, SessionQuery, no_such_directory,
};
use jaco_model::{ErrorCode, Fault};
use std::io::{self, BufReader, BufWriter, IsTerminal, Read, Write};
use std::path::{Path, PathBuf};
use tar::EntryType;

pub(super) fn run(
    globals: &Globals,
    client: &Client,
    verb: &Cp,
    query: SessionQuery,
    path: &str,
) -> Outcome {
    let body = CopyRequest::Download { path: path.to_owned(), follow_link: verb.follow_link };
    let call = CopyFiles { query, body };
    if verb.destination == STREAM {
        if io::stdout().is_terminal() {
            return Err(Failure::usage("- writes a tar archive; redirect it to a file or a pipe"));
        }
        let work = |node: &mut Node| {
            node.plan::<CopySource>()?;
            to_standard_output(node).map(|()| Vec::new()).map_err(failed)
        };
        return transfer::run(globals, client, call, work).0;
    }
    let given: PathBuf = Path::new(&verb.destination).components().collect();
    if let Destination::Stream(stream) = resolve(&given)? {
        let work = move |node: &mut Node| {
            let source = node.plan()?;
            to_stream(node, &source, &stream).map_err(naming(&given)).map_err(failed)?;
            Ok(Vec::new())
        };
        // The thread is not joined, because it may wait for the reader of a pipe.
        return transfer::run(globals, client, call, work).0;
    }
    let destination = verb.destination.clone();
    let keeps_owners = verb.archive;
    let (outcome, thread) = transfer::run(globals, client, call, move |node| {
        let source = node.plan()?;
        unpack(node, &source, &target(&source, &destination)?, keeps_owners).map_err(failed)
    });
    // After a failure, the thread removes what has arrived.
    let _reported = thread.join();
    outcome
}

fn to_standard_output(node: &mut Node) -> io::Result<()> {
    // `Stdout` would search the archive for the ends of lines.
    let mut output = BufWriter::with_capacity(READ_SIZE, Stream::StandardOutput.open()?);
    relay(node, &mut output, |_| Ok(())).and_then(|()| output.flush())
}

/// Writes the content of a single file to a pipe, a device or an open descriptor.
pub(super) fn to_stream(
    archive: &mut dyn Read,
    source: &CopySource,
    stream: &Stream,
) -> io::Result<()> {
    if !source.is_file() {
        let message = "a pipe, device or descriptor takes only a file; - writes a tar archive";
        return Err(io::Error::other(message));
    }
    for_each_entry(archive, |_, entry| {
        if entry.header().entry_type() != EntryType::Regular {
            return Err(io::Error::other("the source is no regular file; -L follows a link"));
        }
        io::copy(&mut BufReader::with_capacity(READ_SIZE, entry), &mut stream.open()?).map(drop)
    })
}

fn resolve(given: &Path) -> Result<Destination, Failure> {
    Destination::of(given).map_err(naming(given)).map_err(failed)
}

/// Returns the path that the source gets. Only a link that the user has named is followed.
pub(super) fn target(source: &CopySource, destination: &str) -> Result<PathBuf, Failure> {
    let given: PathBuf = Path::new(destination).components().collect();
    let Destination::Path(real) = resolve(&given)? else {
        let message = format!("{destination} has become a pipe or device");
        return Err(Fault::new(ErrorCode::Conflict, message).into());
    };
    let found = if real.is_dir() {
        PathKind::Directory
    } else if real.is_file() {
        PathKind::File
    } else {
        PathKind::Missing
    };
    let name = source.name_within(destination, found)?;
    if found == PathKind::Missing && !parent(&real).is_dir() {
        let shown = if given.is_symlink() { &real } else { &given };
        return Err(no_such_directory(&parent(shown).display().to_string()).into());
    }
    match name {
        // The node has chosen the name.
        Some(name) if Path::new(name).file_name() != Some(name.as_ref()) => {
            Err(failed(leaves_destination(name.as_ref())))
        }
        Some(name) => Ok(real.join(name)),
        None => Ok(real),
    }
}
