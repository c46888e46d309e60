//! Copies into one container, or into all of a service.

use super::archive::{naming, relay};
use super::pack::pack;
use super::transfer::{self, Node, failed};
use super::{Cp, STREAM};
use crate::connect::client::Client;
use crate::verbs::jobs::exec::replicas_of;
use crate::{Failure, Globals, Outcome};
use jaco_endpoints::frame::READ_SIZE;
use jaco_endpoints::{CopyFiles, CopyRequest, CopySource, CopyTarget, SessionQuery};
use jaco_model::ErrorCode;
use std::io::{self, BufReader, BufWriter, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

pub(super) fn run(
    globals: &Globals,
    client: &Client,
    verb: &Cp,
    query: SessionQuery,
    path: &str,
) -> Outcome {
    let (source, local) = source(verb)?;
    let body = CopyRequest::Upload { path: path.to_owned(), source };
    let copy = |query| {
        let call = CopyFiles { query, body: body.clone() };
        to_one(globals, client, call, local.clone(), verb.archive)
    };
    if !verb.all {
        // For a target without replicas, the session has the better explanation.
        if query.index.is_none()
            && let Ok(replicas) = replicas_of(client, &query.target)
            && replicas.len() > 1
        {
            let target = &query.target;
            let count = replicas.len();
            let advice = "choose one with --index N, or all with --all";
            return Err(Failure::usage(format!("{target} has {count} replicas; {advice}")));
        }
        return copy(query);
    }
    let mut outcome = Ok(());
    for replica in replicas_of(client, &query.target)? {
        match copy(SessionQuery { target: replica.clone(), ..SessionQuery::default() }) {
            Err(silent @ Failure::Silent(_)) => return Err(silent),
            Err(failure) if failure.is(ErrorCode::Canceled) => return Err(failure),
            Err(failure) => {
                outcome =
                    Err(Failure::Silent(with(failure, "replica", &replica).print(globals.output)));
            }
            Ok(()) => {}
        }
    }
    outcome
}

/// Describes the source, and returns its path unless it is standard input.
fn source(verb: &Cp) -> Result<(CopySource, Option<PathBuf>), Failure> {
    if verb.source == STREAM {
        if io::stdin().is_terminal() {
            return Err(Failure::usage("- reads a tar archive; redirect a file or a pipe to it"));
        }
        return Ok((CopySource::Archive, None));
    }
    let given = Path::new(&verb.source);
    let unreadable = |error| failed(naming(given)(error));
    let path =
        if verb.follow_link { given.canonicalize().map_err(unreadable)? } else { given.into() };
    let found = path.symlink_metadata().map_err(unreadable)?;
    if !(found.is_dir() || found.is_file() || found.is_symlink()) {
        let cause = "it is a pipe or device; use `jaco exec TARGET sh -c 'cat >COPY'`";
        return Err(unreadable(io::Error::other(cause)));
    }
    Ok((CopySource::new(&verb.source, found.is_dir()), Some(path)))
}

fn to_one(
    globals: &Globals,
    client: &Client,
    call: CopyFiles,
    local: Option<PathBuf>,
    keeps_owners: bool,
) -> Outcome {
    let begun = Arc::new(OnceLock::new());
    let begins = begun.clone();
    let work = move |node: &mut Node| {
        let target: CopyTarget = node.plan()?;
        let is_copied =
            |name: &&String| local.as_ref().is_some_and(|root| has_files(&root.join(name)));
        if let Some(name) = target.unreachable.iter().find(is_copied) {
            return Err(failed(unreachable(&target, name)));
        }
        send(node, local.as_deref(), begins.get_or_init(|| target), keeps_owners).map_err(failed)
    };
    // The thread is not joined, because it may wait for standard input.
    transfer::run(globals, client, call, work).0.map_err(|failure| match begun.get() {
        Some(target) => with(failure, "left", &remains(target)),
        None => failure,
    })
}

fn send(
    node: &mut Node,
    local: Option<&Path>,
    target: &CopyTarget,
    keeps_owners: bool,
) -> io::Result<Vec<PathBuf>> {
    let mut output = BufWriter::with_capacity(READ_SIZE, &mut *node);
    let check = |entry: &Path| {
        let is_below = |name: &&String| entry.starts_with(name) && entry != Path::new(name);
        match target.unreachable.iter().find(is_below) {
            Some(name) => Err(unreachable(target, name)),
            None => Ok(()),
        }
    };
    let input = || BufReader::with_capacity(READ_SIZE, io::stdin());
    let sent = match local {
        Some(path) => pack(path, target, keeps_owners, &mut output),
        None => relay(input(), &mut output, check).map(|()| Vec::new()),
    };
    let sent = sent.and_then(|skipped| output.flush().map(|()| skipped));
    // Dropping the buffer would send the rest of an archive that has failed.
    let (node, _unsent) = output.into_parts();
    sent.and_then(|skipped| node.finish().map(|()| skipped))
}

fn has_files(directory: &Path) -> bool {
    directory.read_dir().is_ok_and(|mut entries| entries.next().is_some())
}

fn unreachable(target: &CopyTarget, name: &str) -> io::Error {
    io::Error::other(format!(
        "{} is a tmpfs or a file system of the kernel, which cp cannot reach; \
         use `jaco exec TARGET sh -c 'cat >COPY' <FILE`",
        Path::new(&target.directory).join(name).display()
    ))
}

/// Describes the state of the container after a failure in the middle of a copy.
fn remains(target: &CopyTarget) -> String {
    let path: PathBuf = std::iter::once(&target.directory).chain(&target.name).collect();
    match target.staging {
        Some(_) => format!("each file at {path:?} is either unchanged or copied whole"),
        None => format!("the last file that was written at {path:?} may be incomplete"),
    }
}

fn with(failure: Failure, key: &str, value: &str) -> Failure {
    failure.fault().cloned().map_or(failure, |fault| fault.with(key, value).into())
}
