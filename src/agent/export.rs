//! Outputs a backup as a tar, or only its dump.

mod header;
mod output;

use crate::daemon::Daemon;
use crate::snapshot::{Identity, Piece, Snapshot, Step, Walk};
use header::{BLOCK, Entry};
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
    is_dump: bool,
) -> Result<(), Fault> {
    let snapshot = Snapshot::open(daemon, repository, backup)?;
    let mut output = Output::new(daemon, &snapshot);
    if is_dump { dump(&snapshot, &mut output) } else { tar(&snapshot, &mut output) }?;
    output.flush()
}

fn dump(snapshot: &Snapshot, output: &mut Output<'_>) -> Result<(), Fault> {
    let Some(name) = &snapshot.contents.dump else {
        return Err(Fault::new(ErrorCode::NotFound, "the backup has no dump; omit `--dump`"));
    };
    let file = snapshot.find(&format!("dumps/{name}"))?;
    snapshot.pieces(&file)?.into_iter().try_for_each(|piece| output.add_piece(piece))
}

fn tar(snapshot: &Snapshot, output: &mut Output<'_>) -> Result<(), Fault> {
    let mut first_names = BTreeMap::new();
    for step in Walk::below(snapshot, &snapshot.root)? {
        match step? {
            Step::Enter(path, node) => output.add(Entry::of(&path, &node).encode())?,
            // A tar has no type for sockets.
            Step::Leaf(path, node) if node.node_type != NodeType::Socket => {
                let identity = Identity::of(&node);
                if let Some(first) = identity.and_then(|it| first_names.get(&it)) {
                    output.add(Entry::of(&path, &node).linked_to(first).encode())?;
                    continue;
                }
                match node.is_file() {
                    true => add_file(output, &path, &node, &snapshot.pieces(&node)?)?,
                    false => output.add(Entry::of(&path, &node).encode())?,
                }
                first_names.extend(identity.map(|it| (it, path)));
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
    let runs = || pieces.chunk_by(|a, b| a.is_hole && b.is_hole);
    let holes = Vec::from_iter(runs().filter_map(hole));
    let map = if holes.is_empty() { Vec::new() } else { sparse_map(&holes, node.meta.size) };
    let omitted: u64 = holes.iter().map(|hole| hole.end - hole.start).sum();
    let size = map.len() as u64 + node.meta.size - omitted;
    let entry = Entry::of(path, node).with_size(size);
    output.add(if holes.is_empty() { entry } else { entry.sparse() }.encode())?;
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
    let (first, last) = (run.first().filter(|it| it.is_hole)?, run.last()?);
    let blocks = first.offset.next_multiple_of(BLOCK)..(last.offset + last.length) / BLOCK * BLOCK;
    (!blocks.is_empty()).then_some(blocks)
}

/// Returns the list of a file's data in GNU's sparse format 1.0: a count, then offsets and lengths.
fn sparse_map(holes: &[Range<u64>], size: u64) -> Vec<u8> {
    let (mut map, mut start) = (format!("{}\n", holes.len() + 1), 0);
    for hole in holes.iter().chain([&(size..size)]) {
        let _ = write!(map, "{start}\n{}\n", hole.start - start);
        start = hole.end;
    }
    [map.as_bytes(), &header::padding(map.len() as u64)].concat()
}
