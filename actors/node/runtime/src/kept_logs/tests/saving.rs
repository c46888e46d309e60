//! Damaged files of the engine, interruptions, full disks and deletions.

use super::*;
use crate::kept_logs::pack::pack;
use crate::kept_logs::save::{describe, save_in_background};
use crate::kept_logs::source::Lines;
use crate::kept_logs::sweep::{erase, pack_due};
use crate::observe::logs::{LogError, LogLine, LogSource};
use crate::observe::saved_logs::SavedLogs;
use futures_util::stream;
use jaco_model::Millis;
use jaco_state::{LogErasure, State, StatePosition};
use std::assert_matches;
use tokio::sync::{oneshot, watch};

/// As in moby/moby#40584 and docker/for-linux#140, with zeros at the start of a file, and in
/// moby/moby#53679, with zeros after a loss of power.
#[tokio::test]
async fn zeros_in_the_engines_file_cost_no_line() {
    let zeros = "\0".repeat(9 << 20);
    for at in [0, 5, 9] {
        let node = Node::with(&[records(0..at) + &zeros + &records(at..9)]).await;
        assert_eq!(node.read_all().await, (texts(0..9), vec![GapCause::Damaged]));
    }
}

/// As in moby/moby#29511, after a full disk.
#[tokio::test]
async fn a_half_written_record_costs_only_itself() {
    let half = r#"{"log":"cut {\"log\":\""#;
    let node = Node::with(&[records(0..3) + half + &records(3..6) + half, records(6..9)]).await;
    assert_eq!(node.read_all().await, (texts(0..9), vec![GapCause::Damaged; 2]));
    let log = node.first_log().await;
    let times_ns = Vec::from_iter(log.gaps.iter().map(|gap| (gap.span.first_ns, gap.span.last_ns)));
    assert_eq!(times_ns, [(2_000_000, 3_000_000), (5_000_000, 6_000_000)]);
}

/// As in moby/moby#35799.
#[tokio::test]
async fn the_pieces_of_a_long_line_are_joined_across_a_rotation() {
    let piece = "x".repeat(16 << 10);
    let older = record(1, "stdout", &piece) + &record(2, "stderr", "other\n");
    let node = Node::with(&[older, record(1, "stdout", "end\n")]).await;
    assert_eq!(node.read_all().await, (vec!["other".to_owned(), piece + "end"], vec![]));
}

/// As in hashicorp/nomad#9858, where the process that copied logs grew to a gigabyte.
#[tokio::test]
async fn output_without_a_line_break_is_held_in_bounded_pieces() {
    let node = Node::with(&[record(1, "stdout", &"x".repeat(16 << 10)).repeat(640)]).await;
    let sizes: Vec<usize> = node.read_all().await.0.iter().map(String::len).collect();
    assert_eq!(sizes, [1 << 20; 10]);
}

/// As in kubernetes/kubernetes#110630, where logs grew far beyond their limit.
#[tokio::test]
async fn a_log_without_room_keeps_its_last_whole_lines() {
    let node = Node::new();
    let source = node.source(&[records(0..5), records(5..9)]);
    let path = node.root.path().join("raw");
    assert!(source.lines.copy_to(&path, records(7..9).len() as u64 + 9).await.unwrap());
    assert_eq!(fs::read_to_string(path).unwrap().trim(), records(7..9).trim());
}

/// As in kubernetes/kubernetes#102553, where an interrupted compression was never repeated.
#[tokio::test]
async fn each_line_is_kept_once_wherever_packing_is_interrupted() {
    for steps in 0..4 {
        let mut node = Node::with(&[records(0..9)]).await;
        let directory = node.store.directory(&log(1));
        if steps > 0 {
            let packed = pack(&directory, log(1));
            match steps {
                1 => fs::write(directory.part(&packed.parts[0]), "half").unwrap(),
                2 => fs::write(directory.record().with_extension("tmp"), "{").unwrap(),
                _ => directory.write_record(&packed).unwrap(),
            }
        }
        node.restart();
        pack_due(&node.store, REMOVED_AT.after(Millis::secs(10))).await;
        assert!(!directory.raw().try_exists().unwrap());
        assert_eq!(fs::read_dir(&directory.0).unwrap().count(), 2);
        assert_eq!(node.read_all().await, (texts(0..9), vec![]));
    }
}

#[tokio::test]
async fn a_hanging_copy_frees_the_removal_and_its_repetition_keeps_each_line_once() {
    let mut node = Node::new();
    let (begin, begun) = oneshot::channel();
    let hanging = stream::once(async move {
        begin.send(()).unwrap();
        std::future::pending().await
    });
    let source = Source { lines: Lines::Stream(hanging.boxed()), is_rotated: false };
    save_in_background(&node.store, log(1), Ok(source)).await;
    begun.await.unwrap();
    node.restart();
    assert_matches!(node.read_all().await.1[..], [GapCause::Lost { .. }]);
    let whole = || Ok(node.source(&[records(0..9)]));
    for (delay, source) in (1..).zip([whole(), whole(), Err(GapCause::lost("gone"))]) {
        let again = KeptLog { removed_at: REMOVED_AT.after(Millis(delay)), ..log(1) };
        save(&node.store, again, source).await;
        node.restart();
        assert_eq!(node.read_all().await, (texts(0..9), vec![]));
    }
}

#[tokio::test]
async fn a_broken_stream_keeps_its_first_lines() {
    let node = Node::new();
    let line = LogLine { ts_ns: 5, stream: LogSource::Stdout, line: "a\nb".into() };
    let lines =
        Lines::Stream(stream::iter([Ok(LogItem::Line(line)), Err(LogError::Stalled)]).boxed());
    save(&node.store, log(1), Ok(Source { lines, is_rotated: false })).await;
    let causes = vec![GapCause::lost(LogError::Stalled)];
    assert_eq!(node.read_all().await, (vec!["a".into(), "b".into()], causes));
    assert_eq!(node.first_log().await.gaps[0].span.first_ns, 5);
}

/// As in kubernetes/enhancements#5022, where a failed compression left the large file.
#[tokio::test]
async fn a_failed_write_frees_the_copy_and_keeps_the_earlier_parts() {
    let node = Node::with(&[records(0..3_000)]).await;
    let directory = node.store.directory(&log(1));
    let parts = pack(&directory, log(1)).parts;
    fs::remove_file(directory.part(&parts[1])).unwrap();
    std::os::unix::fs::symlink("missing/file", directory.part(&parts[1])).unwrap();
    let (lines, causes) = node.read_all().await;
    assert!(lines == texts(0..parts[0].lines) && matches!(causes[..], [GapCause::Lost { .. }]));
    assert_eq!(fs::read_dir(&directory.0).unwrap().count(), 2);
}

#[tokio::test]
async fn a_deletion_erases_what_a_returning_node_saves_but_not_the_next_deployment() {
    let node = Node::new();
    let mut state = State::default();
    state.applied_index = 30;
    let before = StatePosition { epoch: 0, index: 20 };
    let erasure = LogErasure { deployment: "shop".into(), before };
    state.log_erasures.insert("shop".into(), Arc::new(erasure));
    node.store.follow(watch::channel(Arc::new(state.clone())).1);
    let last_lines = SavedLogs(node.root.path().to_owned());
    let mut paths = Vec::new();
    for index in [19, 21] {
        let found = serde_json::json!({"Config": {"Labels": {
            "jaco.deployment": "shop", "jaco.service": "web", "jaco.replica_id": "shop-web-0",
            "jaco.generation": index.to_string(), "jaco.raft_index": index.to_string(),
        }}});
        let found = serde_json::from_value(found).unwrap();
        let log = describe(&state, &index.to_string(), &found).unwrap();
        let lines = last_lines.0.join(log.instance.to_string());
        fs::write(&lines, "[]").unwrap();
        paths.extend([node.store.directory(&log).0, lines]);
        save(&node.store, log, Ok(node.source(&[records(index..index + 1)]))).await;
    }
    assert_eq!(node.read_all().await, (texts(21..22), vec![]));
    erase(&node.store, &last_lines).await;
    let exist: Vec<bool> = paths.iter().map(|path| path.try_exists().unwrap()).collect();
    assert_eq!(exist, [false, false, true, true]);
}
