//! Compatibility tests that open data directories written by earlier releases.
//!
//! `tests/releases` holds the data of a three-member cluster of each release. The expected hashes
//! were computed by that release and must never change. Values that do not occur in these logs are
//! covered by the golden files in `actors/control/state/core/testdata`.

use super::boot::initial_state;
use futures_util::future::BoxFuture;
use jaco_kit_core::{Core, Now, Wall};
use jaco_liveness_core::Heartbeat;
use jaco_model::command::Envelope;
use jaco_model::{ContentId, Fault, NodeId, level};
use jaco_peers::NodeFiles;
use jaco_raft::{HostDisk, Loaded, Store};
use jaco_raft_core::eraftpb::EntryType;
use jaco_raft_core::{Committed, Config, Effect, Input, Members, Payload, RaftCore, Role, Status};
use jaco_state::State;
use jaco_wire::decode_snapshot;
use jaco_wiring::{
    CallId, Delivery, EffectRouter, Io, LocalMember, RouterInit, Step, decode, encode, encode_state,
};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use tempfile::TempDir;
use tokio::sync::watch;

/// The data of one release.
struct Release {
    commit: &'static str,
    level: u32,
    /// The index of the last entry after which the release has hashed its state, and that hash.
    last: (u64, &'static str),
    /// Texts in its content store, beyond those that every store has.
    contents: &'static [&'static str],
}

const FIRST: Release = Release {
    commit: "a6b64f8",
    level: 1,
    last: (182, "e2b73eeeb4289e499904033bab8ab91b7e785b5ec8288e0a578cea76e72b00ed"),
    contents: &[],
};

const SECOND: Release = Release {
    commit: "1049ead8",
    level: 5,
    last: (179, "13268ad945de92ad09ee320f0ae5436fe02b6403ff2635b3d988706676465a77"),
    contents: &[],
};

const THIRD: Release = Release {
    commit: "c8c58d2f",
    level: 6,
    last: (257, "bbe3aebc7963886ea774cbefe9f6eab7be6873f051b5f32a20c92dcc724658b1"),
    contents: &[],
};

const FOURTH: Release = Release {
    commit: "955787ee",
    level: 7,
    last: (345, "c78bbf4222bf90c75b438a600a0dfa137bedecb22ff51200da06ac3add485a97"),
    contents: &["canary-topic-5561", "canary-wiki-2207"],
};

const FIFTH: Release = Release {
    commit: "421d05ab",
    level: 8,
    last: (450, "bc6e31b367f059590e4441d1476c311d31089c2b41c1198c28807931b0cf9a9f"),
    contents: FOURTH.contents,
};

const SIXTH: Release = Release {
    commit: "033da446",
    level: 9,
    last: (491, "31c8c8addc13d0dde1b9fa416518a0ff6152704576468cbe776af25619aa6a6a"),
    contents: &["canary-topic-5561", "canary-wiki-2207", "canary-beat-7301"],
};

impl Release {
    fn path(&self, file: &str) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("../../tests/releases")
            .join(self.commit)
            .join(file)
    }

    /// Copies the data directories, because opening one modifies it.
    fn data_directories(&self) -> [TempDir; 3] {
        [1, 2, 3].map(|number| {
            let home = tempfile::tempdir().unwrap();
            let stored = self.path(&format!("node-{number}/."));
            assert!(
                Command::new("cp")
                    .arg("-r")
                    .args([&stored, home.path()])
                    .status()
                    .unwrap()
                    .success()
            );
            home
        })
    }
}

/// Returns each member of each release.
fn members() -> impl Iterator<Item = (&'static Release, TempDir)> {
    let releases = [&FIRST, &SECOND, &THIRD, &FOURTH, &FIFTH, &SIXTH].into_iter();
    releases.flat_map(|release| release.data_directories().map(|home| (release, home)))
}

fn open(home: &TempDir) -> Loaded {
    let (_, loaded) = Store::open(Arc::new(HostDisk), home.path()).unwrap().unwrap();
    loaded
}

/// Applies the log up to [`Release::last`], and returns the resulting state.
fn replay(release: &Release, loaded: Loaded) -> State {
    let state = initial_state(&loaded).unwrap();
    let Loaded { marker, mut durable, .. } = loaded;
    // All three members have that entry, so it is committed, even if none recorded that.
    durable.hard_state.commit = release.last.0;
    let me = LocalMember { node: NodeId::new(marker.node_id), raft_id: marker.raft_id };
    let start = RouterInit {
        term: durable.snapshot.at.term,
        state,
        members: durable.snapshot.members.clone(),
        last_index: durable.last_command_index(),
        is_only_voter: false,
        session: 1,
        clock: jaco_wiring::ClockSettings::default(),
    };
    let now = Now::default();
    let mut member = EffectRouter::new(now, me, start);
    let mut raft = RaftCore::new(Config::new(marker.raft_id, 1), durable).unwrap();
    let mut effects = raft.wake(now);
    while !effects.is_empty() {
        for effect in std::mem::take(&mut effects) {
            if let Effect::Persist(batch) = &effect {
                let written = Input::Persisted { seq: batch.seq, result: Ok(()) };
                effects.extend(raft.step(now, written));
            }
            for step in member.from_raft(now, effect) {
                assert!(!matches!(step, Step::Io(Io::Fatal(_))), "{step:?}");
            }
        }
    }
    member.state().clone()
}

fn spec_hashes(state: &State) -> String {
    let mut text = String::new();
    for ((deployment, revision), record) in &state.revisions {
        for (service, hash) in &record.hashes {
            text += &format!("{deployment} r{revision} {service} {hash}\n");
        }
    }
    text
}

#[test]
fn every_member_has_the_state_that_it_had() {
    for (release, home) in members() {
        let state = replay(release, open(&home));
        state.check().unwrap();
        let hashes = std::fs::read_to_string(release.path("spec-hashes.txt")).unwrap();
        assert_eq!(spec_hashes(&state), hashes, "an upgrade would replace containers");
        let hash: String = state.hash().iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(
            (state.applied_index, hash.as_str()),
            release.last,
            "members of the release would fence those of this version"
        );
    }
}

/// The leader of a stored cluster, whose proposals are committed at once.
struct Leader {
    router: EffectRouter,
    now: Now,
}

impl Leader {
    fn elect(state: State) -> Leader {
        let node = state.nodes.values().next().unwrap();
        let me = LocalMember { node: node.id.clone(), raft_id: node.raft_id };
        let status = Status { role: Role::Leader, leader: Some(me.raft_id), term: 1 };
        let now = Now { wall: Wall(state.cluster_time().0), ..Now::default() };
        let start = RouterInit {
            term: 1,
            members: Members::default(),
            last_index: state.applied_index,
            state,
            is_only_voter: true,
            session: 1,
            clock: jaco_wiring::ClockSettings::default(),
        };
        let mut router = EffectRouter::new(now, me, start);
        router.from_raft(now, Effect::RoleChanged(status));
        Leader { router, now }
    }

    /// Lets a member announce its key and this version, as its new daemon does.
    fn upgrade(&mut self, id: &NodeId) {
        let node = self.router.state().nodes[id].clone();
        let key = node.key.clone().unwrap_or_else(|| format!("{:064x}", node.raft_id));
        let heartbeat = Heartbeat { key: Some(key), ..Heartbeat::default() };
        self.router.heartbeat_received(self.now, id, &heartbeat);
        let mut facts = Box::new(node.facts.clone());
        jaco_release::VERSION.clone_into(&mut facts.version);
        let report = jaco_model::command::Command::ReportNode {
            node: id.clone(),
            status: node.status,
            facts,
        };
        let envelope = Envelope::offline(self.router.state().cluster_time(), report);
        let steps = self.router.submit(self.now, CallId(node.raft_id), &envelope);
        self.commit(steps);
        let steps = self.router.wake(self.now);
        self.commit(steps);
    }

    fn commit(&mut self, steps: Vec<Step>) {
        for step in steps {
            if let Step::Deliver(delivery) = step
                && let Delivery::Raft(Input::Propose { op, data }) = *delivery
            {
                let index = self.router.state().applied_index + 1;
                let payload = Payload::Command(data);
                let entry = Committed { index, term: 1, op: Some(op), payload };
                self.router.from_raft(self.now, Effect::Apply(vec![entry]));
            }
        }
    }
}

#[test]
fn every_cluster_is_raised_to_the_floor_with_its_last_upgrade() {
    for (release, home) in members() {
        let stored = replay(release, open(&home));
        let hashes = spec_hashes(&stored);
        if stored.is_below_floor() {
            let preview = jaco_state::preview_floor(&stored);
            preview.check().unwrap();
            assert_eq!((preview.feature_level(), &spec_hashes(&preview)), (level::FLOOR, &hashes));
        }
        let mut leader = Leader::elect(stored.clone());
        for node in stored.nodes.keys() {
            assert_eq!(leader.router.state().feature_level(), release.level);
            leader.upgrade(node);
        }
        let raised = leader.router.state();
        raised.check().unwrap();
        assert_eq!(raised.feature_level(), level::FLOOR, "{}", release.commit);
        assert_eq!(spec_hashes(raised), hashes, "the raise would replace containers");
        assert!(raised.instances.keys().eq(stored.instances.keys()));
        assert!(raised.nodes.values().all(|node| node.key.is_some()));
    }
}

#[test]
fn every_member_knows_itself_and_the_others() {
    for (_, home) in members() {
        let marker = open(&home).marker;
        let identity = NodeFiles::read(home.path()).unwrap().unwrap().identity().unwrap();
        assert_eq!(identity.id().node_id.as_str(), marker.node_id);
        let roster = jaco_membership::NodeDir::of(home.path()).peers();
        assert_eq!(roster.len(), 3);
        assert!(roster.iter().any(|peer| peer.raft_id == marker.raft_id));
    }
}

/// Members of the last release read what this version writes, and a replay needs the same hashes.
#[test]
fn entries_and_snapshots_are_written_as_they_were() {
    for (release, home) in members() {
        let loaded = open(&home);
        for entry in &loaded.durable.entries {
            let is_command = entry.entry_type == EntryType::EntryNormal as i32;
            if is_command && !entry.data.is_empty() {
                let again = encode(&decode(&entry.data).unwrap(), release.level).unwrap();
                assert_eq!(String::from_utf8_lossy(&again), String::from_utf8_lossy(&entry.data));
            }
        }
        let state = initial_state(&loaded).unwrap();
        let meta = &loaded.durable.snapshot;
        let again = encode_state(&state, meta.at, &meta.members).unwrap();
        let again = decode_snapshot(&again).unwrap();
        let stored = decode_snapshot(&loaded.snapshot).unwrap();
        assert_eq!(again.header, stored.header);
        assert!(again.sections == stored.sections, "a section differs");
    }
}

/// A member without peers, so that it can read only what is on its own disk.
struct Alone(watch::Sender<Arc<State>>);

impl jaco_content::Cluster for Alone {
    fn me(&self) -> Option<NodeId> {
        None
    }

    fn states(&self) -> watch::Receiver<Arc<State>> {
        self.0.subscribe()
    }

    fn propose(&self, _: jaco_model::command::Command) -> BoxFuture<'static, Result<(), Fault>> {
        unreachable!("reading writes nothing");
    }

    fn rpc(&self) -> &jaco_peers::rpc::Rpc {
        unreachable!("every member has all content");
    }
}

#[tokio::test]
async fn every_member_opens_its_content_store() {
    for (release, home) in members().filter(|(release, _)| release.level > FIRST.level) {
        let alone = Alone(watch::Sender::new(Arc::new(replay(release, open(&home)))));
        let store = jaco_content::Store::new(alone, home.path(), home.path());
        let mut all = Vec::new();
        for index in std::fs::read_dir(home.path().join("content/indexes")).unwrap() {
            let id = ContentId::new(index.unwrap().file_name().into_string().unwrap());
            let content = store.read(id, usize::MAX).await.unwrap();
            all.push(String::from_utf8_lossy(&content).into_owned());
        }
        for value in ["canary-token-1", "canary-token-2", "welcome", "canary-registry-9042"] {
            assert!(all.iter().any(|content| content.trim_end() == value), "{value} is missing");
        }
        // Members of the archives of the project's files and of the image.
        let files = ["index.html", "manifest.json"];
        for text in files.iter().chain(release.contents) {
            assert!(all.iter().any(|content| content.contains(text)), "{text} is missing");
        }
    }
}
