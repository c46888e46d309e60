//! Outputs a backup as a tar, or only its dump.

mod header;
mod output;

use crate::daemon::Daemon;
use crate::snapshot::{Identity, Piece, Snapshot, Step, Walk};
use header::{BLOCK, TarEntry};
use jaco_model::catalog::ExportForm;
use jaco_model::{ErrorCode, Fault};
use jaco_wire::agent::Repository;
use output::Output;
use rustic_core::repofile::{Node, NodeType};
use std::collections::BTreeMap;
use std::fmt::Write;
use std::ops::Range;
use std::path::Path;

pub(crate) fn run(
    daemon: &Daemon,
    repository: &Repository,
    backup: &str,
    form: &ExportForm,
) -> Result<(), Fault> {
    let snapshot = Snapshot::open(daemon, repository, backup)?;
    let mut output = Output::new(daemon, &snapshot);
    match form {
        ExportForm::Dump(name) => dump(&snapshot, name, &mut output)?,
        ExportForm::Tar => tar(&snapshot, |_| true, &mut output)?,
        ExportForm::TarOf(directories) => {
            let is_wanted = |path: &Path| {
                let mut wanted = directories.iter().map(Path::new);
                wanted.any(|wanted| path.starts_with(wanted) || wanted.starts_with(path))
            };
            tar(&snapshot, is_wanted, &mut output)?;
        }
    }
    output.flush()
}

fn dump(snapshot: &Snapshot, name: &str, output: &mut Output<'_>) -> Result<(), Fault> {
    let found = snapshot.find_below(&snapshot.root, &Path::new("dumps").join(name))?;
    let file = found.filter(Node::is_file).ok_or_else(no_dump)?;
    for piece in snapshot.pieces(&file)? {
        output.add_piece(piece)?;
    }
    Ok(())
}

fn no_dump() -> Fault {
    Fault::new(ErrorCode::NotFound, "the backup has no dump; omit `--dump`")
}

fn tar(
    snapshot: &Snapshot,
    is_wanted: impl Fn(&Path) -> bool,
    output: &mut Output<'_>,
) -> Result<(), Fault> {
    let mut first_names = BTreeMap::new();
    for step in Walk::below(snapshot, &snapshot.root)? {
        match step? {
            Step::Enter(path, _) | Step::Leaf(path, _) if !is_wanted(&path) => {}
            Step::Enter(path, node) => output.add(TarEntry::of(&path, &node).encode())?,
            // A tar has no type for sockets.
            Step::Leaf(path, node) if node.node_type != NodeType::Socket => {
                let identity = Identity::of(&node);
                if let Some(first) = identity.and_then(|identity| first_names.get(&identity)) {
                    output.add(TarEntry::of(&path, &node).linked_to(first).encode())?;
                    continue;
                }
                if node.is_file() {
                    add_file(output, &path, &node, &snapshot.pieces(&node)?)?;
                } else {
                    output.add(TarEntry::of(&path, &node).encode())?;
                }
                if let Some(identity) = identity {
                    first_names.insert(identity, path);
                }
            }
            Step::Leaf(..) | Step::Leave(..) => {}
        }
    }
    output.add(vec![0; 2 * BLOCK as usize])
}

fn add_file(
    output: &mut Output<'_>,
    path: &Path,
    node: &Node,
    pieces: &[Piece],
) -> Result<(), Fault> {
    let runs = || pieces.chunk_by(|piece, next| piece.is_hole && next.is_hole);
    let holes = Vec::from_iter(runs().filter_map(hole));
    let map = if holes.is_empty() { Vec::new() } else { sparse_map(&holes, node.meta.size) };
    let omitted: u64 = holes.iter().map(|hole| hole.end - hole.start).sum();
    let size = map.len() as u64 + node.meta.size - omitted;
    let mut entry = TarEntry::of(path, node).with_size(size);
    if !holes.is_empty() {
        entry = entry.sparse();
    }
    output.add(entry.encode())?;
    output.add(map)?;
    for run in runs() {
        match hole(run) {
            Some(hole) => {
                let length: u64 = run.iter().map(|piece| piece.length).sum();
                output.add(vec![0; (length - (hole.end - hole.start)) as usize])?;
            }
            None => run.iter().try_for_each(|piece| output.add_piece(*piece))?,
        }
    }
    output.add(header::padding(size))
}

/// Returns the whole blocks of a run of zeros. GNU tar reads the data between holes by blocks.
fn hole(run: &[Piece]) -> Option<Range<u64>> {
    let first = run.first()?;
    let last = run.last()?;
    let start = first.offset.next_multiple_of(BLOCK);
    let end = (last.offset + last.length) / BLOCK * BLOCK;
    if first.is_hole && start < end { Some(start..end) } else { None }
}

/// Returns the list of a file's data in GNU's sparse format 1.0: a count, then offsets and lengths.
fn sparse_map(holes: &[Range<u64>], size: u64) -> Vec<u8> {
    let mut map = format!("{}\n", holes.len() + 1);
    let mut start = 0;
    for hole in holes.iter().chain([&(size..size)]) {
        let _ = write!(map, "{start}\n{}\n", hole.start - start);
        start = hole.end;
    }
    [map.as_bytes(), &header::padding(map.len() as u64)].concat()
}
