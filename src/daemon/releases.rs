//! Compatibility tests that open data directories written by the first release.
//!
//! `tests/releases/a6b64f8` holds the data of a three-member cluster. The expected hashes were
//! computed by that release and must never change. Values that do not occur in these logs are
//! covered by `actors/state/testdata/level-1.golden`.

use super::boot::initial_state;
use super::node_files::PeersFile;
use jaco_kit_core::{Core, Now};
use jaco_model::NodeId;
use jaco_peers::NodeFiles;
use jaco_raft::{HostDisk, Loaded, Store};
use jaco_raft_core::eraftpb::EntryType;
use jaco_raft_core::{Config, Effect, Input, RaftCore};
use jaco_state::State;
use jaco_wire::decode_snapshot;
use jaco_wiring::{EffectRouter, Io, LocalMember, RouterInit, Step, decode, encode, encode_state};
use std::path::Path;
use std::sync::Arc;
use tempfile::TempDir;

/// Hash of the state after the last entry.
const STATE_HASH: &str = "e2b73eeeb4289e499904033bab8ab91b7e785b5ec8288e0a578cea76e72b00ed";

/// Container spec hashes by revision and service.
const SPEC_HASHES: &str = "\
hello r1 store 5b484b8b19d2ae986aa05d9597d81bc40fd9ed557e82f5deceb5e670f1e7eb7d
hello r1 web b1fe12c5b6bd6653aad6b447c7a3c6680ee95dfd416f51ccc8cd5421ba090734
hello r2 store 5b484b8b19d2ae986aa05d9597d81bc40fd9ed557e82f5deceb5e670f1e7eb7d
hello r2 web 5cb544614443bb180219c3d5ae15b308a81de731b9280deb8a6bf80a6be5e789
hello r3 store 5b484b8b19d2ae986aa05d9597d81bc40fd9ed557e82f5deceb5e670f1e7eb7d
hello r3 web b1fe12c5b6bd6653aad6b447c7a3c6680ee95dfd416f51ccc8cd5421ba090734
shop r1 api bd0217800ff5ed53ba0e21bf492481e917ae9631746ad5f091c96c335beb499e
shop r1 db 10209f775843baa7de781e4fad388ff079d05f578ff2916c96b5c5293e0fed41
shop r1 migrate 4a800628cc797d34dc9dc649184824caa356dca83c4a456c9eca6fc619091929
shop r1 web 2265e10d184f5c93b20d84ee7f9e798076a20eaa1a82897cdd0fb045444d654b
shop r1 worker 53a9c89e32f5edff0dc88e47e1273f27d1e45c544d8f4e7302218c82fa56985f
site r1 each b00cbb3947e3b879dec8dd76a68690eabffe78587922ea35c28be05ed95b06df
site r1 web 1fa395feb188dcbbe1efa1a4a86797bbc50e685f50794e69ed03e966d0a593fd
";

/// Copies the data directories, because opening one modifies it.
fn data_directories() -> [TempDir; 3] {
    [1, 2, 3].map(|number| {
        let home = tempfile::tempdir().unwrap();
        let stored = format!("tests/releases/a6b64f8/node-{number}");
        for part in ["node", "raft"] {
            let (from, to) = (Path::new(env!("CARGO_MANIFEST_DIR")), home.path().join(part));
            std::fs::create_dir(&to).unwrap();
            for file in std::fs::read_dir(from.join(&stored).join(part)).unwrap() {
                let file = file.unwrap();
                std::fs::copy(file.path(), to.join(file.file_name())).unwrap();
            }
        }
        home
    })
}

fn open(home: &TempDir) -> Loaded {
    let (_, loaded) = Store::open(Arc::new(HostDisk), home.path()).unwrap().unwrap();
    loaded
}

/// Applies the whole log and returns the resulting state.
fn replay(loaded: Loaded) -> State {
    let state = initial_state(&loaded).unwrap();
    let Loaded { marker, mut durable, .. } = loaded;
    // All three members have the last entry, so it is committed, although none recorded that.
    durable.hard_state.commit = durable.last_index();
    let me = LocalMember { node: NodeId::new(marker.node_id), raft_id: marker.raft_id };
    let start = RouterInit {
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
    for home in data_directories() {
        let state = replay(open(&home));
        state.check().unwrap();
        assert_eq!(spec_hashes(&state), SPEC_HASHES, "an upgrade would replace containers");
        let hash: String = state.hash().iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(
            (state.applied_index, hash.as_str()),
            (182, STATE_HASH),
            "members of the release would fence those of this version"
        );
    }
}

#[test]
fn every_member_knows_itself_and_the_others() {
    for home in data_directories() {
        let marker = open(&home).marker;
        let identity = NodeFiles::read(home.path()).unwrap().unwrap().identity().unwrap();
        assert_eq!(identity.id().node_id.as_str(), marker.node_id);
        let roster = PeersFile::of(home.path()).read();
        assert_eq!(roster.len(), 3);
        assert!(roster.iter().any(|peer| peer.raft_id == marker.raft_id));
    }
}

/// In a mixed cluster, members on the first release must be able to read all new data.
#[test]
fn entries_and_snapshots_are_written_as_they_were() {
    for home in data_directories() {
        let loaded = open(&home);
        for entry in &loaded.durable.entries {
            let is_command = entry.entry_type == EntryType::EntryNormal as i32;
            if is_command && !entry.data.is_empty() {
                let again = encode(&decode(&entry.data).unwrap(), 1).unwrap();
                assert_eq!(String::from_utf8_lossy(&again), String::from_utf8_lossy(&entry.data));
            }
        }
        let (state, meta) = (initial_state(&loaded).unwrap(), &loaded.durable.snapshot);
        let again = encode_state(&state, meta.at, &meta.members).unwrap();
        let (again, stored) =
            (decode_snapshot(&again).unwrap(), decode_snapshot(&loaded.snapshot).unwrap());
        assert_eq!(again.header, stored.header);
        assert!(again.sections == stored.sections, "a section differs");
    }
}
