//! Where the data of a replica is: no replica starts on an empty volume while its own is known.
//!
//! | volumes of the name | the replica goes |
//! |---|---|
//! | none | anywhere |
//! | one that it used last, or lived beside | there |
//! | `shared: true`, or it is the only replica | to the one there is |
//! | several, and nothing says which is its own | nowhere: people must say |
//! | those of other replicas | to a node without one, or to one that nobody claims |
//! | none, but a folder of its host | where it was |
//! | none, but anonymous ones | where it was, unless that node is down, drained or excluded |
//! | on a node that is down for longer than its `recreate` says | anywhere, to begin anew |
//! | its own went with a removed node | nowhere, until `volume rm` gives it up |

use crate::board::{Board, Copies, NodeIndex};
use crate::choose::{Seeker, Site};
use crate::filter::{self, Reason};
use jaco_model::WallMs;
use jaco_model::entity::{Node, NodeStatus, Volume};
use jaco_model::spec::VolumeSpec;
use std::collections::BTreeSet;

/// The only nodes that a replica may go to, and why.
#[derive(Debug)]
pub(crate) struct Pin {
    pub(crate) nodes: BTreeSet<NodeIndex>,
    pub(crate) reason: Reason,
}

/// Where the data of a replica is.
enum Data {
    /// On one of these nodes.
    On(BTreeSet<NodeIndex>),
    /// On a node that was removed.
    Lost,
    /// On several nodes, and only people know which one is meant.
    Unclear,
}

/// The nodes with the data of a slot; `None` leaves the choice open.
pub(crate) fn pin<'a>(site: &Site<'a>, board: &Board<'a>, seeker: &Seeker<'_>) -> Option<Pin> {
    let hosts = |nodes: &mut dyn Iterator<Item = &NodeIndex>| {
        let names = nodes.map(|node| board.rooms()[*node].node.name.as_str());
        names.collect::<Vec<_>>().join(", ")
    };
    let by_volume = site.volumes.iter().find_map(|volume| {
        let name = volume.name_for(seeker.slot);
        let copies = board.copies_of(&name)?;
        let given_up = |node: &NodeIndex| is_given_up(volume, board.rooms()[*node].node, seeker.at);
        let mut copies = Copies { on: copies.on.clone(), lost: copies.lost.clone() };
        copies.on.retain(|node, _| !given_up(node));
        let (nodes, code, detail) = match find(site, board, seeker, &copies, volume.shared)? {
            Data::On(nodes) => {
                let detail = format!("{name} is on {}", hosts(&mut nodes.iter()));
                (nodes, "volume_elsewhere", detail)
            }
            Data::Lost => {
                let detail =
                    format!("{name} went with a removed node; `jaco volume rm` gives it up");
                (BTreeSet::new(), "volume_lost", detail)
            }
            Data::Unclear => {
                let all = hosts(&mut copies.on.keys());
                let detail = format!("{name} is on {all}; say which by `placement: hosts`");
                (BTreeSet::new(), "volume_unclear", detail)
            }
        };
        Some(Pin { nodes, reason: Reason::with(code, detail) })
    });
    by_volume.or_else(|| {
        let home = site.homes.get(seeker.slot)?;
        let node = board.rooms()[*home].node;
        let may_stay = || {
            node.status != NodeStatus::Down
                && node.drain.is_none()
                && node.leaving.is_none()
                && site.spec.placement.admits(node)
        };
        let anonymous =
            (site.has_anonymous_volumes && may_stay()).then_some("its anonymous volume");
        let detail = format!("{} is on {}", site.spec.data_folder().or(anonymous)?, node.name);
        let reason = Reason::with("volume_elsewhere", detail);
        Some(Pin { nodes: BTreeSet::from([*home]), reason })
    })
}

/// Whether a volume may be made anew because its node has been down for long enough.
fn is_given_up(volume: &VolumeSpec, node: &Node, at: WallMs) -> bool {
    let grace = volume.recreate_after.zip(node.down_since());
    grace.is_some_and(|(grace, since)| since.0.saturating_add(grace.0) <= at.0)
}

/// The data of a slot among the volumes of one name.
fn find<'a>(
    site: &Site<'a>,
    board: &Board<'a>,
    seeker: &Seeker<'_>,
    copies: &Copies<'a>,
    is_shared: bool,
) -> Option<Data> {
    let on = |node: &NodeIndex| Some(Data::On(BTreeSet::from([*node])));
    if let Some(home) = site.homes.get(seeker.slot).filter(|home| copies.on.contains_key(home)) {
        return on(home);
    }
    let others: BTreeSet<NodeIndex> = site.homes.values().copied().collect();
    let may_run =
        |node: &NodeIndex| filter::fits_for_good(board.rooms()[*node].node, site.spec).is_none();
    let allowed: BTreeSet<_> = copies.on.keys().copied().filter(may_run).collect();
    let is_own = |node: &&NodeIndex| {
        copies.on[*node] == Some(seeker.slot) && (is_shared || !others.contains(*node))
    };
    if let Some(own) = allowed.iter().find(is_own) {
        return on(own);
    }
    let last = seeker.past.last().map(|last| &last.node);
    let is_lost = |volume: &&Volume| {
        let is_only = is_shared || site.is_alone;
        is_only || volume.slot.as_ref() == Some(seeker.slot) || Some(&volume.node) == last
    };
    let is_lost = copies.lost.iter().any(is_lost);
    if is_shared || site.is_alone {
        let used = allowed.iter().find(|node| others.contains(node));
        return match (used, allowed.len(), copies.on.is_empty()) {
            (Some(used), ..) => on(used),
            (None, 0, true) => is_lost.then_some(Data::Lost),
            // Excluded by the file: the data does not follow.
            (None, 0, false) => Some(Data::On(copies.on.keys().copied().collect())),
            (None, 1, _) => Some(Data::On(allowed)),
            (None, ..) => Some(Data::Unclear),
        };
    }
    if is_lost {
        return Some(Data::Lost);
    }
    let is_free = |node: &NodeIndex| copies.on[node].is_none() && !others.contains(node);
    let free: BTreeSet<_> = allowed.into_iter().filter(is_free).collect();
    (!free.is_empty()).then_some(Data::On(free))
}
