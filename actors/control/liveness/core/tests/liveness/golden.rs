//! Golden scripts: `tests/testdata/*.txt` holds commands, `----`, and the expected output.
//! `UPDATE_GOLDEN=1` rewrites the outputs. Every message takes 1 ms.

use crate::world::World;
use jaco_fixtures::golden;
use jaco_liveness_core::{Input, Peer};

#[test]
fn scripts_end_as_written() {
    golden::check_scripts("tests/testdata", play);
}

/// Runs a script and returns it with the actual output of each block.
fn play(script: &str) -> String {
    let mut world = World::new(1, 1);
    golden::play(script, |commands| {
        commands.iter().for_each(|line| run_command(&mut world, line));
        world.lines.drain(..).map(|line| line + "\n").collect()
    })
}

fn run_command(world: &mut World, line: &str) {
    let words: Vec<&str> = line.split_whitespace().collect();
    match words.as_slice() {
        ["nodes", count] => *world = World::new(count.parse().unwrap(), 1),
        ["run", seconds] => {
            let seconds: f64 = seconds.parse().unwrap();
            world.run((seconds * 1_000.0).round() as u64);
        }
        ["kill", node] => world.kill(index(node), false),
        ["power", "off", node] => world.kill(index(node), true),
        ["start", node] => world.start(index(node)),
        ["pause", node] => world.pause(index(node)),
        ["resume", node] => world.resume(index(node)),
        ["late", node, millis] => world.nodes[index(node)].late = millis.parse().unwrap(),
        ["announce", node] => world.step(index(node), Input::Pausing),
        ["cut", from, to] => {
            world.network.cut(index(from), index(to));
            world.network.cut(index(to), index(from));
        }
        ["cut", one_way] => {
            let (from, to) = one_way.split_once('>').unwrap();
            world.network.cut(index(from), index(to));
        }
        ["shutdown", node] => world.step(index(node), Input::Leaving),
        ["witness", value] => world.witness = *value == "on",
        ["heal"] => world.network.heal(),
        ["refuse", value] => world.raft.refuses = *value == "on",
        ["chatty", value] => world.log_probes = *value == "on",
        ["join", node] => join(world, node),
        ["show", node] => show(world, index(node)),
        _ => panic!("no such command: {line}"),
    }
}

fn index(node: &str) -> usize {
    usize::from(node.as_bytes()[0] - b'a')
}

/// Makes a node appear newly joined, by removing it from and adding it to each peer's members.
fn join(world: &mut World, node: &str) {
    let gone: Vec<Peer> = world.raft.members.clone();
    let without: Vec<Peer> =
        gone.iter().filter(|peer| peer.name.as_str() != node).cloned().collect();
    for other in (0..gone.len()).filter(|other| *other != index(node)) {
        world.step(other, Input::Members(without.clone()));
        world.step(other, Input::Members(gone.clone()));
    }
}

fn show(world: &mut World, node: usize) {
    let core = world.nodes[node].core.as_ref().unwrap();
    let view = core.view();
    let heartbeat = core.heartbeat();
    let now = world.now;
    for (peer, seen) in view {
        let name = world.name(world.raft.index(&peer));
        let contact = seen.last_contact.map(|at| at.0);
        let ago = contact.map_or("never".to_owned(), |at| format!("{} ms ago", now - at));
        let mut text = format!("{name}: heard {ago}, applied {}", seen.applied_index);
        let flags = [(seen.suspect, "suspect"), (seen.impaired, "impaired")];
        for (_, flag) in flags.iter().filter(|(is_set, _)| *is_set) {
            text += &format!(", {flag}");
        }
        world.lines.push(text);
    }
    let suspects = heartbeat.suspects.len();
    let flags = [(heartbeat.impaired, "impaired"), (heartbeat.pausing, "pausing")];
    let flags: Vec<&str> = flags.iter().filter(|(is_set, _)| *is_set).map(|(_, f)| *f).collect();
    world.lines.push(format!(
        "says: change {}, applied {}, {suspects} suspects {flags:?}",
        heartbeat.epoch, heartbeat.applied_index
    ));
}
