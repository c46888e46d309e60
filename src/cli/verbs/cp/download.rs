//! Copies out of a container.

use super::archive::{leaves_destination, naming, relay};
use super::transfer::{self, Node, failed};
use super::unpack::{parent, unpack};
use super::{Cp, STREAM};
use crate::client::Client;
use crate::{Failure, Globals, Outcome};
use jaco_endpoints::frame::READ_SIZE;
use jaco_endpoints::{
    CopyFiles, CopyRequest, CopySource, PathKind, SessionQuery, no_such_directory,
};
use jaco_model::{ErrorCode, Fault};
use std::fs::{self, File};
use std::io::{self, BufWriter, ErrorKind, IsTerminal, Write};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};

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
    let (destination, keeps_owners) = (verb.destination.clone(), verb.archive);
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
    let output = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    let mut output = BufWriter::with_capacity(READ_SIZE, output);
    relay(node, &mut output, |_| Ok(())).and_then(|()| output.flush())
}

/// Returns the path that the source gets. Only a link that the user has named is followed.
pub(super) fn target(source: &CopySource, destination: &str) -> Result<PathBuf, Failure> {
    let given: PathBuf = Path::new(destination).components().collect();
    let found = match fs::metadata(&given) {
        Ok(found) if found.is_dir() => PathKind::Directory,
        Ok(found) if found.is_file() => PathKind::File,
        Ok(_) => {
            let message =
                format!("{destination} is a pipe or device; - writes a tar archive to one");
            return Err(Fault::new(ErrorCode::Conflict, message).into());
        }
        Err(error) if error.kind() == ErrorKind::NotFound => PathKind::Missing,
        Err(error) => return Err(failed(naming(&given)(error))),
    };
    let name = source.name_within(destination, found)?;
    if found == PathKind::Missing {
        return match parent(&given) {
            directory if directory.is_dir() => Ok(given),
            directory => Err(no_such_directory(&directory.display().to_string()).into()),
        };
    }
    let real = given.canonicalize().map_err(naming(&given)).map_err(failed)?;
    match name {
        // The node has chosen the name.
        Some(name) if Path::new(name).file_name() != Some(name.as_ref()) => {
            Err(failed(leaves_destination(name.as_ref())))
        }
        Some(name) => Ok(real.join(name)),
        None => Ok(real),
    }
}
