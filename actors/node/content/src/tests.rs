//! Several stores around one real state machine.
//!
//! Long because all tests share the simulated cluster at its top.

use crate::disk::entries;
use crate::{ChunkOwner, Cluster, Error, Local, Store};
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, TryStreamExt};
use jaco_model::command::{Command, Envelope, InitCluster, ResourceChange};
use jaco_model::entity::{Node, NodeStatus, ObjectKey};
use jaco_model::spec::{FileMount, FileSource, ObjectKind};
use jaco_model::{ContentId, Fault, NodeId, RequestId, WallMs, level};
use jaco_peers::rpc::{Handlers, Method, Rpc};
use jaco_peers::transport::{ByteStream, CallError, CallResult, Transport};
use jaco_queries::is_data_key_exposed;
use jaco_state::State;
use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;

struct World {
    root: tempfile::TempDir,
    state: watch::Sender<Arc<State>>,
    /// The members that answer.
    stores: Mutex<BTreeMap<NodeId, Arc<Store>>>,
    tasks: Mutex<BTreeMap<NodeId, JoinHandle<()>>>,
    /// The name of the first chunk of each upload.
    first_chunks: Mutex<BTreeMap<ContentId, ContentId>>,
    transferred: AtomicUsize,
    streamed: AtomicUsize,
    /// A member that accepts a stream answers nothing from then on.
    freezes: AtomicBool,
}

#[derive(Clone)]
struct Link(NodeId, Weak<World>, Rpc);

impl Cluster for Link {
    fn me(&self) -> Option<NodeId> {
        self.1.upgrade()?.stores.lock().unwrap().contains_key(&self.0).then(|| self.0.clone())
    }

    fn states(&self) -> watch::Receiver<Arc<State>> {
        self.1.upgrade().unwrap().state.subscribe()
    }

    fn propose(&self, command: Command) -> BoxFuture<'static, Result<(), Fault>> {
        let world = self.1.upgrade().unwrap();
        Box::pin(async move {
            // Lets the proposals of several members cross.
            tokio::task::yield_now().await;
            world.apply(command)
        })
    }

    fn rpc(&self) -> &Rpc {
        &self.2
    }
}

impl Link {
    fn handlers(&self, node: &NodeId) -> Option<(Arc<World>, Handlers)> {
        let world = self.1.upgrade()?;
        let mut handlers = Handlers::default();
        world.stores.lock().unwrap().get(node)?.register(&mut handlers);
        Some((world, handlers))
    }
}

impl Transport for Link {
    fn call(
        &self,
        node: &NodeId,
        method: Method,
        payload: Vec<u8>,
        _: Duration,
    ) -> BoxFuture<'static, CallResult> {
        let from = self.0.clone();
        let handlers = self.handlers(node);
        Box::pin(async move {
            let (world, handlers) = handlers.ok_or(CallError::Unreachable)?;
            let reply = handlers.serve_call(from, method, payload).await?;
            world.transferred.fetch_add(reply.len(), Relaxed);
            Ok(reply)
        })
    }

    fn stream(
        &self,
        node: &NodeId,
        method: Method,
        payload: Vec<u8>,
        input: ByteStream,
    ) -> ByteStream {
        let Some((world, handlers)) = self.handlers(node) else {
            return CallError::Unreachable.into_stream();
        };
        if world.freezes.load(Relaxed) {
            world.stores.lock().unwrap().remove(node);
            return futures_util::stream::pending().boxed();
        }
        let count = move |item: &Vec<u8>| {
            world.transferred.fetch_add(item.len(), Relaxed);
            world.streamed.fetch_add(item.len(), Relaxed);
        };
        handlers.serve_stream(self.0.clone(), method, payload, input).inspect_ok(count).boxed()
    }
}

pub(crate) fn packed(directory: &Path, path: &str) -> Vec<u8> {
    let mut archive = jaco_archive::pack(directory, path.as_ref(), Default::default()).unwrap();
    let mut bytes = Vec::new();
    archive.read_to_end(&mut bytes).unwrap();
    bytes
}

fn chunks(bytes: &[u8]) -> Vec<Vec<u8>> {
    jaco_archive::chunks(bytes).map(Result::unwrap).collect()
}

fn node(name: &str) -> Node {
    Node::new(name.into(), name.into(), 1)
}

impl World {
    fn new(names: &[&str]) -> Arc<World> {
        let world = Arc::new(World {
            root: tempfile::tempdir().unwrap(),
            state: watch::Sender::default(),
            stores: Mutex::default(),
            tasks: Mutex::default(),
            first_chunks: Mutex::default(),
            transferred: AtomicUsize::new(0),
            streamed: AtomicUsize::new(0),
            freezes: AtomicBool::new(false),
        });
        let init = InitCluster {
            cluster_id: "c".into(),
            name: "c".into(),
            hash_key: "0".repeat(64),
            history_limit: 2,
            node: node(names[0]),
            trust: None,
            ipam: None,
        };
        world.apply(Command::InitCluster(Box::new(init))).unwrap();
        world.change(|state| {
            Arc::make_mut(state.cluster.as_mut().unwrap()).feature_level = level::NEWEST;
        });
        names.iter().for_each(|name| world.join(name));
        world
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        self.state.send_modify(|state| change(Arc::make_mut(state)));
    }

    fn apply(&self, command: Command) -> Result<(), Fault> {
        let index = self.state.borrow().applied_index + 1;
        let mut result = Ok(());
        let envelope = Envelope {
            request_id: RequestId(index.into()),
            at: WallMs(1),
            identity: "system".into(),
            os_user: None,
            token: None,
            receipt: None,
            trace: None,
            command,
        };
        self.change(|state| result = jaco_state::apply(state, index, &envelope).result.map(drop));
        result
    }

    fn join(self: &Arc<World>, name: &str) {
        let directory = self.root.path().join(name);
        let link = Link(name.into(), Arc::downgrade(self), Rpc::new(NodeId::to_string));
        link.2.set_transport(link.clone());
        let store = Arc::new(Store::new(link, &directory, &directory));
        self.stores.lock().unwrap().insert(name.into(), store.clone());
        self.change(|state| _ = state.nodes.insert(name.into(), Arc::new(node(name))));
        let task = tokio::spawn(async move { store.run().await });
        self.tasks.lock().unwrap().insert(name.into(), task).inspect(JoinHandle::abort);
    }

    /// Replaces a member's store by one that has only its files.
    fn restart(self: &Arc<World>, name: &str) -> Arc<Store> {
        self.join(name);
        self.store(name)
    }

    fn seal_key(&self, name: &str) -> PathBuf {
        self.root.path().join(name).join("keys/seal.key")
    }

    fn lose(&self, name: &str) {
        self.stores.lock().unwrap().remove(&NodeId::from(name));
        self.change(|state| {
            _ = state
                .nodes
                .insert(name.into(), Arc::new(Node { status: NodeStatus::Down, ..node(name) }))
        });
    }

    fn store(&self, name: &str) -> Arc<Store> {
        self.stores.lock().unwrap()[&NodeId::from(name)].clone()
    }

    async fn upload(&self, name: &str, bytes: &[u8]) -> ContentId {
        let store = self.store(name);
        let owner = ChunkOwner::default();
        let ids = store.add_chunks(&owner, chunks(bytes)).await.unwrap();
        let id = store.join_chunks(&owner, ids).await.unwrap();
        let first = store.disk().await.unwrap().index(&id).unwrap().remove(0);
        self.first_chunks.lock().unwrap().insert(id.clone(), first);
        store.replicate(&id).await.unwrap();
        id
    }

    fn refer_to(&self, content: &ContentId) {
        let key =
            ObjectKey { kind: ObjectKind::Secret, name: content.to_string(), deployment: None };
        let change =
            ResourceChange::CreateObject { key, content: content.clone(), labels: BTreeMap::new() };
        self.apply(Command::ChangeResource { change }).unwrap();
    }

    fn chunk_name(&self, id: &ContentId) -> String {
        format!("chunks/{}", self.first_chunks.lock().unwrap()[id])
    }

    fn chunk_path(&self, name: &str, id: &ContentId) -> PathBuf {
        self.root.path().join(name).join("content").join(self.chunk_name(id))
    }

    /// The answering members that have some content of one chunk.
    fn holders(&self, id: &ContentId) -> Vec<String> {
        self.stores
            .lock()
            .unwrap()
            .keys()
            .map(NodeId::to_string)
            .filter(|name| self.chunk_path(name, id).is_file())
            .collect()
    }
}

async fn eventually(holds: impl Fn() -> bool) {
    for _ in 0..3_000 {
        if holds() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("it never held");
}

#[tokio::test]
async fn content_outlives_every_node_that_had_it_at_first() {
    let world = World::new(&["a", "b", "c", "d"]);
    let (id, same) = tokio::join!(world.upload("a", b"hush hush"), world.upload("b", b"hush hush"));
    assert_eq!(id, same, "two first uploads agree on one key");
    assert_eq!(world.holders(&world.upload("c", b"other").await).len(), 2);
    world.refer_to(&id);
    for (new, old) in [("e", "a"), ("f", "b"), ("g", "c"), ("h", "d")] {
        world.join(new);
        world.lose(old);
        eventually(|| world.holders(&id).len() >= 3).await;
    }
    assert_eq!(world.store("h").read(id.clone(), 99).await.unwrap(), b"hush hush");
    assert!(
        !String::from_utf8_lossy(&std::fs::read(world.chunk_path("h", &id)).unwrap())
            .contains("hush")
    );
    let digest = jaco_archive::chunk_id(b"hush hush");
    assert!(id != digest && !world.chunk_name(&id).contains(digest.as_str()));
}

#[tokio::test]
async fn the_keys_of_a_removed_node_open_nothing_any_more() {
    let world = World::new(&["a", "b"]);
    let id = world.upload("a", b"hush").await;
    let known = world.store("a").disk().await.unwrap();
    let opens = || {
        known
            .keys
            .open(&world.chunk_name(&id), std::fs::read(world.chunk_path("b", &id)).unwrap())
            .is_ok()
    };
    assert!(opens());
    world.lose("a");
    world.change(|state| _ = state.nodes.remove(&NodeId::from("a")));
    eventually(|| !opens()).await;
    assert_eq!(world.store("b").read(id.clone(), 99).await.unwrap(), b"hush");
    assert_eq!(world.upload("b", b"hush").await, id, "names stay");
}

#[tokio::test]
async fn the_keys_from_before_a_rekey_open_neither_old_nor_new_content() {
    let world = World::new(&["a", "b"]);
    let old = world.upload("a", b"hush").await;
    let leaked = world.store("a").disk().await.unwrap();
    let opens = |id: &ContentId| {
        let sealed = std::fs::read(world.chunk_path("b", id)).unwrap();
        leaked.keys.open(&world.chunk_name(id), sealed).is_ok()
    };
    assert!(opens(&old));
    world.apply(jaco_fixtures::rekey("new", &["a", "b"])).unwrap();
    eventually(|| !opens(&old)).await;
    assert!(!is_data_key_exposed(&world.state.borrow()));
    assert!(!opens(&world.upload("b", b"later").await));
    assert_eq!(world.store("b").read(old, 99).await.unwrap(), b"hush");
}

#[tokio::test]
async fn chunks_come_by_stream() {
    let world = World::new(&["a", "b"]);
    let mut bytes = vec![0; 3 << 20];
    blake3::Hasher::new().finalize_xof().fill(&mut bytes);
    let id = world.upload("a", &bytes).await;
    world.lose("a");
    assert!(world.store("b").read(id, usize::MAX).await.unwrap() == bytes);
    assert!(world.streamed.load(Relaxed) >= bytes.len());
}

#[tokio::test]
async fn the_second_copy_of_a_new_version_needs_only_its_new_chunks() {
    let world = World::new(&["a", "b", "c", "d", "e"]);
    let store = world.store("a");
    let owner = ChunkOwner::default();
    let shared = 40;
    for version in 1..=8 {
        let pieces = (0..shared).chain([shared + version]).map(|byte| vec![byte; 10_000]);
        let ids = store.add_chunks(&owner, pieces.collect()).await.unwrap();
        let id = store.join_chunks(&owner, ids).await.unwrap();
        store.replicate(&id).await.unwrap();
        assert_eq!(store.holders(&id).await.len(), 2);
        assert_eq!(world.streamed.load(Relaxed) / 10_000, usize::from(shared + version));
    }
}

#[tokio::test]
async fn prefetched_chunks_travel_once_although_another_node_is_lost() {
    let world = World::new(&["a", "b"]);
    let store = world.store("a");
    let owner = ChunkOwner::default();
    let prefetch = store.prefetch_on(&["lost".into(), "b".into()]).await.unwrap();
    // More than a queue holds.
    let pieces = Vec::from_iter((0..40).map(|byte| vec![byte; 10_000]));
    let ids = store.add_chunks(&owner, pieces.clone()).await.unwrap();
    prefetch.add(&owner, &ids);
    drop(prefetch);
    let disk = world.store("b").disk().await.unwrap();
    eventually(|| disk.has_chunk(&disk.keys.chunk_name(&owner, &ids[0]))).await;

    let id = store.join_chunks(&owner, ids).await.unwrap();
    store.replicate(&id).await.unwrap();
    world.lose("a");
    assert!(world.store("b").read(id, usize::MAX).await.unwrap() == pieces.concat());
    assert_eq!(world.streamed.load(Relaxed) / 10_000, pieces.len());
}

#[tokio::test]
async fn ranges_fetch_only_their_chunks_and_a_sender_drops_a_damaged_one() {
    let world = World::new(&["a", "b"]);
    let mut bytes = vec![0; 8 << 20];
    blake3::Hasher::new().finalize_xof().fill(&mut bytes);
    let id = world.store("a").add(bytes.clone()).await.unwrap();
    let reader = world.store("b").reader(id.clone()).await.unwrap();
    let ranges = [3_000_000..4_000_000, 8_000_000..u64::MAX];
    let read = reader.read(Some(&ranges)).try_concat().await.unwrap();
    assert!(read == [&bytes[3_000_000..4_000_000], &bytes[8_000_000..]].concat());
    assert!(world.streamed.load(Relaxed) < bytes.len() / 2);

    let disk = world.store("a").disk().await.unwrap();
    let first = disk.root.join("chunks").join(disk.index(&id).unwrap()[0].as_str());
    std::fs::write(first, [0; 60]).unwrap();
    assert!(reader.read(None).try_concat().await.is_err());
    assert!(!world.store("b").exists(&id).await, "the next apply uploads it again");
}

#[tokio::test]
async fn a_download_ends_once_its_source_fails_a_call() {
    let world = World::new(&["a", "b"]);
    let id = world.upload("a", b"hush").await;
    world.lose("a");
    world.freezes.store(true, Relaxed);
    world.join("c");
    let fault = Fault::from(world.store("c").fetch(&id).await.unwrap_err());
    assert!(fault.message.contains(&CallError::Unreachable.to_string()), "{fault}");
}

#[tokio::test]
async fn an_insertion_sends_one_chunk_and_garbage_spares_the_shared_ones() {
    let world = World::new(&["a", "b"]);
    let mut bytes = vec![0; 4 << 20];
    blake3::Hasher::new().finalize_xof().fill(&mut bytes);
    let old = world.upload("a", &bytes).await;
    assert!(world.transferred.swap(0, Relaxed) > bytes.len());
    bytes.insert(100, 7);
    let new = world.upload("a", &bytes).await;
    assert!(world.transferred.load(Relaxed) < bytes.len() / 3);

    let disk = world.store("b").disk().await.unwrap();
    let live = BTreeSet::from([new.clone()]);
    disk.collect_garbage(&live, crate::policy::garbage_age(99)).unwrap();
    assert!(disk.has(&old).unwrap(), "a recent upload may still be applied");
    disk.collect_garbage(&live, Duration::ZERO).unwrap();
    assert!(disk.has(&new).unwrap() && !disk.has(&old).unwrap());
    assert_eq!(entries(&disk.root.join("chunks")).unwrap().len(), disk.index(&new).unwrap().len());
}

#[tokio::test]
async fn joining_chunks_counts_as_their_use() {
    let world = World::new(&["a"]);
    let id = world.upload("a", b"one").await;
    let store = world.store("a");
    let disk = store.disk().await.unwrap();
    let day = Duration::from_hours(24);
    disk.backdate(&id, 2 * day);
    store.join_chunks(&ChunkOwner::default(), vec![jaco_archive::chunk_id(b"one")]).await.unwrap();
    // A collection that has begun before the join does not see the index.
    std::fs::remove_file(disk.root.join("indexes").join(id.as_str())).unwrap();
    disk.collect_garbage(&BTreeSet::new(), day).unwrap();
    assert_eq!(world.holders(&id), ["a"]);
}

#[tokio::test]
async fn a_chunk_is_missing_unless_some_node_has_it_intact_from_the_same_owner() {
    let world = World::new(&["a", "b"]);
    let a = world.store("a");
    let b = world.store("b");
    let own = ChunkOwner::default();
    let other = ChunkOwner("token".to_owned());
    let ids = Vec::from([b"one", b"two"].map(|bytes| jaco_archive::chunk_id(bytes)));
    assert_eq!(a.add_chunks(&own, vec![b"one".to_vec()]).await.unwrap(), ids[..1]);
    for store in [&a, &b] {
        assert_eq!(store.missing_chunks(&own, ids.clone()).await.unwrap(), ids[1..]);
        assert_eq!(store.missing_chunks(&other, ids.clone()).await.unwrap(), ids);
    }
    let content = b.join_chunks(&own, ids[..1].to_vec()).await.unwrap();
    for id in [&ids[0], &content, &b.disk().await.unwrap().index(&content).unwrap()[0]] {
        let joined = b.join_chunks(&other, vec![id.clone()]).await;
        assert_matches!(joined, Err(Error::Missing(missing)) if missing == *id);
    }

    assert_eq!(world.upload("a", b"one").await, content);
    std::fs::write(world.chunk_path("a", &content), [0; 60]).unwrap();
    assert_eq!(a.missing_chunks(&own, ids.clone()).await.unwrap(), ids);
}

#[tokio::test]
async fn a_damaged_copy_is_replaced_and_a_missing_second_copy_is_an_error() {
    let world = World::new(&["a", "b"]);
    let id = world.upload("a", b"hush").await;
    let store = world.store("a");
    std::fs::write(world.chunk_path("a", &id), [0; 60]).unwrap();
    assert!(store.read(id.clone(), 99).await.is_err());
    assert_eq!(store.read(id.clone(), 99).await.unwrap(), b"hush");
    assert_matches!(store.read("../../keys/seal.key".into(), 99).await, Err(Error::Missing(_)));
    world.stores.lock().unwrap().remove(&NodeId::from("b"));
    assert!(store.replicate(&id).await.is_err());
    world.lose("b");
    store.replicate(&id).await.unwrap();
}

#[tokio::test]
async fn an_unused_file_is_removed_unless_a_service_has_written_to_it() {
    let world = World::new(&["a"]);
    let store = world.store("a");
    let root = world.root.path();
    std::fs::write(root.join("app.conf"), "old").unwrap();
    let content = world.upload("a", &packed(root, "app.conf")).await;
    let file = FileMount {
        source: FileSource::Project("app.conf".into()),
        content,
        target: "/c".into(),
        read_only: false,
    };
    // Only the cleanups of this test may run from here on.
    store.remove_unused_mounts().await.unwrap();
    world.tasks.lock().unwrap().values().for_each(JoinHandle::abort);
    store.unpack(&"reader".into(), &file, Default::default()).await.unwrap();
    let written = store.unpack(&"writer".into(), &file, Default::default()).await.unwrap();
    // A file from an early release has no origin, so its write cannot be reported.
    std::fs::remove_file(crate::writes::origin_path(&written)).unwrap();
    std::fs::write(written, "new").unwrap();
    store.remove_unused_mounts().await.unwrap();
    let texts = |name| {
        entries(&root.join(name))
            .unwrap()
            .iter()
            .map(|path| std::fs::read_to_string(path).unwrap())
            .collect::<String>()
    };
    assert_eq!([texts("a/mounts"), texts("a/changed-files")], ["", "new"]);
}

#[tokio::test]
async fn a_tree_that_is_being_unpacked_delays_nobody_and_is_no_garbage() {
    let world = World::new(&["a", "b"]);
    let store = world.store("a");
    let root = world.root.path();
    let mut files = Vec::new();
    for (name, node) in [("slow", "b"), ("quick", "a")] {
        std::fs::create_dir_all(root.join(name).join(name)).unwrap();
        let content = world.store(node).add(packed(root, name)).await.unwrap();
        let source = FileSource::Project(name.into());
        files.push(FileMount { source, content, target: "/t".into(), read_only: true });
    }
    // Only the cleanups of this test may run from here on.
    store.remove_unused_mounts().await.unwrap();
    world.tasks.lock().unwrap().values().for_each(JoinHandle::abort);
    let unpack = async |file| store.unpack(&"shop".into(), file, Default::default()).await.unwrap();
    let path = store.mount_path(&"shop".into(), &files[0]);
    let mounts = root.join("a/mounts");

    let download = store.downloading.lock().await;
    let (slow, ()) = tokio::join!(biased; unpack(&files[0]), async {
        assert!(unpack(&files[1]).await.join("quick").is_dir());
        // These are left by an interrupted unpacking, and by an interrupted removal.
        for left in [path.with_added_extension("new"), mounts.join("other.old")] {
            std::fs::create_dir_all(left.join("part")).unwrap();
        }
        store.remove_unused_mounts().await.unwrap();
        assert_eq!(entries(&mounts).unwrap(), [path.with_added_extension("new")].into());
        drop(download);
    });
    assert_eq!(entries(&slow).unwrap(), [path.join("slow")].into());
    store.remove_unused_mounts().await.unwrap();
    assert!(entries(&mounts).unwrap().is_empty());
}

#[tokio::test]
async fn a_written_file_is_reported_and_kept_until_it_is_given_up() {
    let world = World::new(&["a"]);
    let store = world.store("a");
    let root = world.root.path();
    std::fs::write(root.join("users"), "old").unwrap();
    let archive = packed(root, "users");
    let content = world.upload("a", &archive).await;
    let source = FileSource::Project("users".into());
    let file = FileMount { source, content, target: "/u".into(), read_only: false };
    // No instance mounts the file, so the first cleanup must be over before it is unpacked.
    store.remove_unused_mounts().await.unwrap();
    let unpack = async || store.unpack(&"shop".into(), &file, Default::default()).await.unwrap();
    let written = async || {
        store.report_writes().await.unwrap();
        store.state().written_files().map(|copy| copy.key.clone()).collect::<String>()
    };
    let path = unpack().await;
    std::fs::write(&path, "old").unwrap();
    assert_eq!(written().await, "", "the content is the same");

    // `cp -p` leaves a whole second as the time.
    std::fs::write(&path, "new").unwrap();
    std::fs::File::open(&path).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    assert_eq!(written().await, "./users");
    store.remove_unused_mounts().await.unwrap();
    assert_eq!(std::fs::read_to_string(unpack().await).unwrap(), "new");

    let name = file.copy_name(&"shop".into()).unwrap();
    world.apply(Command::RemoveVolume { name, node: None }).unwrap();
    assert_eq!(std::fs::read_to_string(unpack().await).unwrap(), "old");
    assert!(store.state().volumes.is_empty());
    assert_eq!(entries(&root.join("a/changed-files")).unwrap().len(), 1);
}

#[tokio::test]
async fn a_seal_key_that_opens_nothing_is_reported_and_putting_it_back_heals() {
    let world = World::new(&["a"]);
    let id = world.upload("a", b"hush").await;
    let path = world.seal_key("a");
    let keyring = world.state.borrow().keyrings.clone();
    let key = std::fs::read(&path).unwrap();
    for (bytes, problem) in [
        (None, "is missing"),
        (Some(&key[..0]), "is damaged"),
        (Some(&key[..31]), "is damaged"),
        (Some(&[7; 32][..]), "holds another key"),
    ] {
        bytes
            .map_or_else(|| std::fs::remove_file(&path), |bytes| std::fs::write(&path, bytes))
            .unwrap();
        let store = world.restart("a");
        let error = store.read(id.clone(), 99).await.unwrap_err().to_string();
        assert!(error.starts_with(&format!("{} {problem}", path.display())), "{error}");
        assert_eq!(std::fs::read(&path).ok().as_deref(), bytes, "the file is left alone");
        assert_eq!(world.state.borrow().keyrings, keyring);
        std::fs::write(&path, &key).unwrap();
        assert_eq!(store.read(id.clone(), 99).await.unwrap(), b"hush");
    }
}

#[tokio::test]
async fn a_new_seal_key_is_enrolled_only_while_another_member_opens_the_data_keys() {
    let world = World::new(&["a", "b"]);
    let id = world.upload("a", b"hush").await;
    let key = std::fs::read(world.seal_key("b")).unwrap();
    let stores = ["a", "b"].map(|name| {
        std::fs::write(world.seal_key(name), "").unwrap();
        world.restart(name)
    });
    for store in &stores {
        assert_matches!(store.read(id.clone(), 99).await, Err(Error::SealKey { .. }));
    }
    std::fs::write(world.seal_key("b"), key).unwrap();
    assert!(stores[0].reset_keys().await.is_err(), "b has the keys");
    assert_eq!(stores[0].read(id.clone(), 99).await.unwrap(), b"hush");
    assert_eq!(world.state.borrow().keyring().unwrap().generation, 1);
}

#[tokio::test]
async fn keys_are_reset_only_when_no_member_can_have_them() {
    let world = World::new(&["a", "b"]);
    let id = world.upload("a", b"hush").await;
    std::fs::remove_file(world.seal_key("a")).unwrap();
    world.lose("b");
    let store = world.restart("a");
    assert!(store.reset_keys().await.unwrap_err().to_string().contains("b may have the data keys"));
    std::fs::remove_file(world.seal_key("b")).unwrap();
    world.restart("b");
    store.reset_keys().await.unwrap();
    assert_matches!(store.read(id, 99).await, Err(Error::Missing(_)));
    let id = world.upload("a", b"new").await;
    assert_eq!(world.store("b").read(id, 99).await.unwrap(), b"new");
}

#[tokio::test]
async fn every_node_keeps_a_secret() {
    let world = World::new(&["a", "b", "c", "d", "e"]);
    let id = world.upload("a", b"hush").await;
    world.refer_to(&id);
    eventually(|| world.holders(&id).len() == 5).await;
}

/// Replaces a file by a link to itself, which not even root can read.
fn make_unreadable(file: &Path) {
    std::fs::remove_file(file).unwrap();
    std::os::unix::fs::symlink(file, file).unwrap();
}

#[tokio::test]
async fn unreadable_content_is_fetched_again_and_is_never_taken_for_lost() {
    let world = World::new(&["a", "b"]);
    let id = world.upload("a", b"hush").await;
    world.tasks.lock().unwrap().values().for_each(JoinHandle::abort);
    world.refer_to(&id);
    let a = world.store("a");
    let b = world.store("b");
    make_unreadable(&world.chunk_path("a", &id));
    assert_eq!(a.read(id.clone(), 99).await.unwrap(), b"hush");

    make_unreadable(&world.chunk_path("a", &id));
    std::fs::remove_file(world.chunk_path("b", &id)).unwrap();
    a.has(&id).await.unwrap_err();
    for store in [&a, &b] {
        store.read_unless_lost(&id, 99).await.unwrap_err();
    }
    b.evacuate(&"a".into()).await.unwrap_err();

    std::fs::remove_file(world.chunk_path("a", &id)).unwrap();
    assert_eq!(b.read_unless_lost(&id, 99).await.unwrap(), None);
    b.evacuate(&"a".into()).await.unwrap();
}

#[tokio::test]
async fn the_chunks_of_an_unreadable_index_are_no_garbage() {
    let world = World::new(&["a"]);
    let id = world.upload("a", b"one").await;
    let disk = world.store("a").disk().await.unwrap();
    make_unreadable(&disk.root.join("indexes").join(id.as_str()));
    disk.collect_garbage(&BTreeSet::new(), Duration::ZERO).unwrap_err();
    assert_eq!(world.holders(&id), ["a"]);
}

#[tokio::test]
async fn the_inventory_tells_unreadable_content_from_missing_content() {
    let world = World::new(&["a"]);
    let whole = world.upload("a", b"one").await;
    let missing = world.upload("a", b"two").await;
    let bad_chunk = world.upload("a", b"three").await;
    let bad_index = world.upload("a", b"four").await;
    let disk = world.store("a").disk().await.unwrap();
    std::fs::remove_file(world.chunk_path("a", &missing)).unwrap();
    make_unreadable(&world.chunk_path("a", &bad_chunk));
    make_unreadable(&disk.root.join("indexes").join(bad_index.as_str()));
    let inventory = disk.inventory().unwrap();
    assert_eq!(inventory.complete, BTreeSet::from([whole]));
    assert_eq!(inventory.unreadable, BTreeSet::from([bad_chunk, bad_index]));
}

#[tokio::test]
async fn the_inventory_tells_an_unreadable_seal_key_from_a_missing_one() {
    let world = World::new(&["a"]);
    let id = world.upload("a", b"hush").await;
    world.refer_to(&id);
    let state = world.state.borrow().clone();
    let inventory = || Local::inventory(&world.root.path().join("a"), &state);
    make_unreadable(&world.seal_key("a"));
    assert_eq!(inventory().unreadable, BTreeSet::from([id]));
    std::fs::remove_file(world.seal_key("a")).unwrap();
    assert_eq!(inventory().unreadable, BTreeSet::new());
}

#[tokio::test]
async fn keys_are_not_reset_while_a_seal_key_is_unreadable() {
    let world = World::new(&["a", "b"]);
    world.upload("a", b"hush").await;
    std::fs::remove_file(world.seal_key("a")).unwrap();
    make_unreadable(&world.seal_key("b"));
    let [without_key, with_unreadable_key] = ["a", "b"].map(|name| world.restart(name));
    let error = without_key.reset_keys().await.unwrap_err();
    assert_eq!(error.to_string(), "b may have the data keys, and cannot read them");
    let error = with_unreadable_key.check_keys_lost().await.unwrap_err();
    assert_matches!(error, Error::SealKey { is_lost: false, .. });
}

/// Returns a node with a written file of `shop` and one of `shop-two`, and the path of the first.
async fn with_written_files() -> (Arc<World>, FileMount, PathBuf) {
    let world = World::new(&["a"]);
    let store = world.store("a");
    std::fs::write(world.root.path().join("users"), "old").unwrap();
    let content = world.upload("a", &packed(world.root.path(), "users")).await;
    let source = FileSource::Project("users".into());
    let file = FileMount { source, content, target: "/u".into(), read_only: false };
    // Only the cleanups of the test may run from here on.
    store.remove_unused_mounts().await.unwrap();
    world.tasks.lock().unwrap().values().for_each(JoinHandle::abort);
    for deployment in ["shop", "shop-two"] {
        let path = store.unpack(&deployment.into(), &file, Default::default()).await.unwrap();
        std::fs::write(&path, "new").unwrap();
        // With a whole second as its time, only the origin shows the write.
        std::fs::File::open(&path).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    }
    let path = store.mount_path(&"shop".into(), &file);
    (world, file, path)
}

#[tokio::test]
async fn a_file_with_an_unreadable_origin_is_kept_and_hides_no_other() {
    let damages: [fn(&Path); 2] = [make_unreadable, |origin| std::fs::write(origin, "").unwrap()];
    for damage in damages {
        let (world, _, path) = with_written_files().await;
        let store = world.store("a");
        let origin = crate::writes::origin_path(&path);
        damage(&origin);
        let outcome = store.remove_unused_mounts().await;
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "new");
        assert!(outcome.unwrap_err().to_string().contains(origin.to_str().unwrap()));
        assert_eq!(store.state().written_files().count(), 1);

        crate::mounts::wipe(&store.data_dir, &store.run_dir).unwrap();
        assert_eq!(entries(&store.data_dir.join("changed-files")).unwrap().len(), 2);
    }
}

#[tokio::test]
async fn a_file_with_an_unreadable_origin_is_not_reported_as_removed() {
    let (world, file, path) = with_written_files().await;
    let store = world.store("a");
    store.report_writes().await.unwrap();
    make_unreadable(&crate::writes::origin_path(&path));
    for deployment in ["shop", "shop-two"] {
        let name = file.copy_name(&deployment.into()).unwrap();
        world.apply(Command::RemoveVolume { name, node: None }).unwrap();
    }
    store.unpack(&"shop".into(), &file, Default::default()).await.unwrap_err();
    let state = store.state();
    let left = Vec::from_iter(state.volumes.values().map(|copy| copy.deployment.as_str()));
    assert_eq!(left, ["shop"]);
}
