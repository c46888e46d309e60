//! Invariant 27: two owners never write to the same data. The check does not use the product's
//! rule: in `data_moves.rs` every service but one is the only owner of what it mounts.

use crate::data_moves::BACKUP;
use crate::event::HostId;
use crate::world::World;
use jaco_runtime_core::Writer;
use std::path::Path;

/// Checked whenever a container starts.
pub(crate) fn check_one_writer(world: &mut World, host: HostId, container: &str) {
    let engine = &world.host(host).engine;
    let is_owner = |writer: &Writer| {
        !writer.name.contains(BACKUP)
            && engine.inspect(&writer.id).is_some_and(|facts| facts.running)
    };
    let owners: Vec<Writer> = engine.writers().into_iter().filter(is_owner).collect();
    let Some(new) = owners.iter().find(|owner| owner.id == container) else { return };
    for other in owners.iter().filter(|owner| owner.id != container) {
        let mut pairs =
            new.mounts.iter().flat_map(|a| other.mounts.iter().map(move |b| (&a.real, &b.real)));
        let is_in = |inner: &String, outer: &String| Path::new(inner).starts_with(outer);
        if let Some((data, _)) = pairs.find(|(a, b)| is_in(a, b) || is_in(b, a)) {
            let (new, other) = (&new.name, &other.name);
            world.violate(format!("invariant 27: {new} starts on {data} of {host} beside {other}"));
        }
    }
}
