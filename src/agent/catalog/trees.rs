//! Learns from the trees of snapshots their sizes, their contents, and whether their data exists.
//!
//! `restic tag` and `restic copy` drop the description of a snapshot, and keep its tree.

use crate::repository::Opened;
use jaco_model::catalog::{Member, Members};
use jaco_model::entity::{Contents, Part, PartKind};
use rustic_core::repofile::{Chunker, Node, SnapshotFile};
use rustic_core::{Id, IndexedFullStatus, PackedId, Repository, RusticResult, TreeId};
use std::collections::{BTreeMap, BTreeSet};

type Indexed = Repository<IndexedFullStatus>;

/// The trees of a repository. Those that several snapshots share are measured once.
pub(super) struct Trees {
    /// `None` if the index is damaged.
    repository: Option<Indexed>,
    lost_packs: BTreeSet<Id>,
    measured: BTreeMap<TreeId, Measure>,
}

/// The files below a directory.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Measure {
    pub(super) size: u64,
    /// The index has each of their blobs, in a pack that is not lost.
    pub(super) is_whole: bool,
}

impl Trees {
    pub(super) fn of(target: &Opened, lost_packs: Option<&BTreeSet<Id>>) -> Trees {
        let opened = target.tuned(Chunker::FixedSize).ok();
        Trees {
            repository: opened.and_then(|opened| opened.to_indexed().ok()),
            lost_packs: lost_packs.cloned().unwrap_or_default(),
            measured: BTreeMap::new(),
        }
    }

    /// Returns `None` if a directory that names parts cannot be read.
    pub(super) fn contents(&self, snapshot: &SnapshotFile) -> Option<Contents> {
        infer_contents(self.repository.as_ref()?, snapshot).ok()
    }

    /// It needs no recursion, because directories may be nested to any depth.
    pub(super) fn measure(&mut self, root: TreeId) -> Measure {
        let mut pending = vec![root];
        while let Some(tree) = pending.pop() {
            if self.measured.contains_key(&tree) {
                continue;
            }
            let read = self.repository.as_ref().and_then(|indexed| indexed.get_tree(&tree).ok());
            let Some(nodes) = read.map(|read| read.nodes) else {
                self.measured.insert(tree, Measure::default());
                continue;
            };
            let subtrees = nodes.iter().filter_map(|node| node.subtree);
            let unmeasured = Vec::from_iter(subtrees.filter(|id| !self.measured.contains_key(id)));
            if unmeasured.is_empty() {
                self.measured.insert(tree, self.sum(tree, &nodes));
            } else {
                pending.push(tree);
                pending.extend(unmeasured);
            }
        }
        self.measured[&root]
    }

    /// Adds up the entries of a directory whose subtrees are measured.
    fn sum(&self, tree: TreeId, nodes: &[Node]) -> Measure {
        let mut sum = Measure { size: 0, is_whole: self.has(&tree) };
        for node in nodes {
            let entry = match node.subtree {
                Some(subtree) => self.measured[&subtree],
                None => Measure {
                    size: if node.is_file() { node.meta.size } else { 0 },
                    is_whole: node.content.iter().flatten().all(|blob| self.has(blob)),
                },
            };
            sum.size = sum.size.saturating_add(entry.size);
            sum.is_whole &= entry.is_whole;
        }
        sum
    }

    fn has(&self, blob: &impl PackedId) -> bool {
        let entry = self.repository.as_ref().and_then(|indexed| indexed.get_index_entry(blob).ok());
        entry.is_some_and(|entry| !self.lost_packs.contains(&*entry.pack))
    }
}

/// Returns the parts and the dump of a snapshot that has the layout of [`Part::directory`].
///
/// The tree lacks the path of a named volume. Nor does it tell an anonymous volume from a host
/// directory, so both count as the latter, which needs more rights.
fn infer_contents(repository: &Indexed, snapshot: &SnapshotFile) -> RusticResult<Contents> {
    let root = entries(repository, Some(snapshot.tree))?;
    let below = |directory: &str| {
        let node = root.iter().find(|node| name(node) == directory);
        entries(repository, node.and_then(|node| node.subtree))
    };
    let mut parts = Vec::new();
    let group_service = snapshot.hostname.split(['/', '@']).nth(1).unwrap_or_default();
    for volume in below("volumes")?.iter().filter(|node| node.is_dir()) {
        let kind = PartKind::Volume(name(volume));
        parts.push(Part { kind, service: group_service.into(), target: String::new(), replica: 0 });
    }
    for service in below("mounts")? {
        let directory = name(&service);
        let (owner, index) = directory.split_once('@').unwrap_or((&directory, "0"));
        let Ok(replica) = index.parse() else { continue };
        for mount in entries(repository, service.subtree)?.iter().filter(|node| node.is_dir()) {
            let target = format!("/{}", name(mount).replace("%2F", "/").replace("%25", "%"));
            parts.push(Part { kind: PartKind::Directory, service: owner.into(), target, replica });
        }
    }
    let dump = below("dumps")?.iter().find(|node| node.is_file()).map(name);
    let mut members = Members::new();
    for service in below("dumps")?.iter().filter(|node| node.is_dir()) {
        let files = entries(repository, service.subtree)?;
        let dump = files.iter().find(|node| node.is_file()).map(name);
        members.insert(name(service).as_str().into(), Member { dump, ..Member::default() });
    }
    Ok(Contents { parts, dump, members, ..Contents::default() })
}

fn entries(repository: &Indexed, tree: Option<TreeId>) -> RusticResult<Vec<Node>> {
    let Some(tree) = tree else { return Ok(Vec::new()) };
    Ok(repository.get_tree(&tree)?.nodes)
}

fn name(node: &Node) -> String {
    node.name().to_string_lossy().into_owned()
}
