//! A cluster that grows to five members and shrinks again, while users write.

use std::fs;

use anyhow::{Result, ensure};
use jaco_it::{Cluster, with_cluster, with_writers};

/// Number of concurrent writers.
const USERS: u64 = 2;

#[test]
fn members_come_and_go_under_load() -> Result<()> {
    with_cluster("grow", 5, 1, |c| {
        let (writes, ()) = with_writers(&c.sockets(), USERS, 1, || {
            for (node, through) in [(1, 0), (2, 1), (3, 2), (4, 3)] {
                c.join(node, through)?;
            }
            c.healthy(&[0, 1, 2, 3, 4])?;
            a_wiped_one_comes_back(c, 3)?;
            let leader = c.healthy(&[0, 1, 2, 3, 4])?;
            // Remove a follower, then the leader.
            let follower = (leader + 1) % 5;
            let stays: Vec<usize> =
                (0..5).filter(|node| ![leader, follower].contains(node)).collect();
            c.remove(follower, leader)?;
            c.remove(leader, stays[0])?;
            c.healthy(&stays)?;
            ensure!(stays.len() == 3);
            Ok(())
        })?;
        let left =
            c.nodes().iter().position(|node| node.view().is_ok_and(|v| v["initialized"] == true));
        writes.verify(c, left.unwrap_or_default())
    })
}

fn a_wiped_one_comes_back(c: &mut Cluster, wiped: usize) -> Result<()> {
    c.node_mut(wiped).daemon().kill()?;
    fs::remove_dir_all(c.node(wiped).daemon_dir().join("raft"))?;
    c.node_mut(wiped).daemon().start_again()?;
    c.node(wiped).ok(&["node", "rejoin"]).map(drop)
}
