//! Selections, patterns, and parts that are damaged or dropped.

use super::*;
use crate::kept_logs::sweep::trim;
use jaco_runtime_core::LogSettings;
use std::assert_matches;

fn query(since: u64, until: u64, tail: Option<u64>) -> LogQuery {
    LogQuery { follow: false, since: Some(WallMs(since)), until: Some(WallMs(until)), tail }
}

#[tokio::test]
async fn a_part_is_plain_zstd() {
    let node = Node::with(&[record(1, "stderr", "a\r\n") + &record(2, "stdout", "b")]).await;
    let log = node.first_log().await;
    let file = fs::File::open(node.store.directory(&log).part(&log.parts[0])).unwrap();
    let text = "1970-01-01T00:00:00.001000000Z stderr a\n1970-01-01T00:00:00.002000000Z stdout b\n";
    assert_eq!(zstd::decode_all(file).unwrap(), text.as_bytes());
}

#[tokio::test]
async fn the_logs_that_releases_have_kept_are_read() {
    for (home, n_lines) in [("421d05ab/node-1", 17), ("033da446/node-3", 20)] {
        // Loading removes what it does not understand, so it gets a copy.
        let node = Node::new();
        let mut copy = std::process::Command::new("cp");
        copy.args(["-r", &format!("../../../tests/releases/{home}/files/kept-logs")]);
        assert!(copy.arg(node.root.path().join("kept")).status().unwrap().success());

        let (lines, causes) = node.read_all().await;
        assert_eq!((lines.len(), causes), (n_lines, vec![]));
        assert!(lines.iter().any(|line| line.contains("canary_log_8812")), "{lines:#?}");
        assert_eq!(node.first_log().await.instance.to_string(), "bank-db-0.g1");
    }
}

#[tokio::test]
async fn bounds_and_tails_hold_across_parts() {
    let node = Node::with(&[records(0..5_000)]).await;
    let log = node.first_log().await;
    let edge = log.parts[0].lines;
    for (since, until) in [(0, 4_999), (edge - 1, edge), (edge, 4_500), (7, 7)] {
        for tail in [None, Some(0), Some(1), Some(5_000 - edge), Some(9_000)] {
            let first = (until + 1).saturating_sub(tail.unwrap_or(u64::MAX)).max(since);
            let query = query(since, until, tail);
            assert!(
                node.read(&query, None).await == (texts(first..until + 1), vec![]),
                "{query:?}"
            );
            assert_eq!(node.store.count(&log, &query).await, until + 1 - first);
        }
    }
    let of_tail = node.read(&query(0, 99, Some(10)), Some("line .5 ")).await;
    assert_eq!(of_tail.0, texts(95..96));
}

#[tokio::test]
async fn since_and_tail_open_no_older_part() {
    let node = Node::with(&[records(0..3_000)]).await;
    let log = node.first_log().await;
    fs::remove_file(node.store.directory(&log).part(&log.parts[0])).unwrap();
    let edge = log.parts[0].lines;
    assert_eq!(node.read(&query(edge, 3_000, None), None).await.1, []);
    assert_eq!(node.read(&query(0, 3_000, Some(3_000 - edge)), None).await.1, []);
    assert_eq!(node.read_all().await, (texts(edge..3_000), vec![GapCause::Damaged]));
}

#[tokio::test]
async fn a_rotation_is_named_only_if_the_selection_reaches_it() {
    let node = Node::with(&[records(10..20), records(20..30), records(30..40)]).await;
    assert_eq!(node.read_all().await, (texts(10..40), vec![GapCause::Rotated]));
    for (since, tail, gaps) in [(11, None, 0), (0, Some(30), 0), (0, Some(31), 1)] {
        assert_eq!(node.read(&query(since, 99, tail), None).await.1.len(), gaps);
    }
}

#[tokio::test]
async fn a_cut_or_changed_part_gives_its_other_lines_and_no_wrong_one() {
    let node = Node::with(&[records(0..50)]).await;
    let log = node.first_log().await;
    let path = node.store.directory(&log).part(&log.parts[0]);
    let whole = fs::read(&path).unwrap();
    let all = texts(0..50);
    let first_frame = zstd::zstd_safe::find_frame_compressed_size(&whole).unwrap();
    for offset in (0..whole.len()).step_by(97).chain([first_frame]) {
        fs::write(&path, &whole[..offset]).unwrap();
        let (lines, causes) = node.read_all().await;
        assert!(all.starts_with(&lines));
        assert_eq!((lines.is_empty(), causes), (offset < first_frame, vec![GapCause::Damaged]));
        let mut changed = whole.clone();
        changed[offset] ^= 0xFF;
        fs::write(&path, changed).unwrap();
        let (lines, causes) = node.read_all().await;
        assert!(lines.len() > 20 && lines.iter().all(|line| all.contains(line)), "{offset}");
        assert_eq!(causes.is_empty(), lines == all);
    }
}

#[tokio::test]
async fn a_damaged_record_costs_no_line_and_opens_no_run_to_more_readers() {
    let mut node = Node::new();
    let run = KeptLog { instance: "shop-my_web.run7.g1".parse().unwrap(), ..log(1) };
    save(&node.store, run.clone(), Ok(node.source(&[records(0..9)]))).await;
    // The first read packs the log.
    for _ in 0..2 {
        fs::write(node.store.directory(&run).record(), "{\0").unwrap();
        node.restart();
        assert_eq!(node.read_all().await, (texts(0..9), vec![GapCause::Damaged]));
        assert_eq!(node.first_log().await.run.as_ref().unwrap().trigger, None);
    }
}

#[tokio::test]
async fn dropped_lines_are_explained_during_a_read_and_after_a_restart() {
    let mut node = Node::with(&[records(0..3_000)]).await;
    let log = node.first_log().await;
    let settings = LogSettings { max_bytes: 300_000, ..LogSettings::default() };
    trim(&node.store, settings, 0, REMOVED_AT).await;
    let first = node.store.read(&log, &LogQuery::default(), None).next().await;
    assert_matches!(first, Some(LogItem::Gap(gap)) if gap.cause == GapCause::OverSize);
    trim(&node.store, settings, 0, REMOVED_AT.after(settings.max_age)).await;
    assert_eq!(fs::read_dir(node.store.directory(&log).0).unwrap().count(), 1);
    node.restart();
    assert_eq!(node.read_all().await, (vec![], vec![GapCause::OverSize, GapCause::Expired]));
}

#[tokio::test]
async fn a_pattern_selects_the_lines_that_the_command_line_would() {
    let lines = ["", "a b", "ab", "ERROR 7", "an error", "é", "٣", r"\d", "b", "stdout", "a\rb"];
    let file = lines.map(|line| record(1, "stdout", &format!("{line}\n"))).concat();
    let node = Node::with(&[file]).await;
    let patterns = r"^ ^$ ^a b$ \Ab\z (?i)error ERROR|^b 1970 out \d \\d ^\W$ [^\w\s] \bb \Bb \<e
        b\s b\n (?s)a.*7 a[^x]*r ^.$ x* (?m)^b (a|b){2} \S+\s\D";
    for pattern in patterns.split_whitespace() {
        let reference = regex_lite::Regex::new(pattern).unwrap();
        let expected: Vec<_> = lines.into_iter().filter(|line| reference.is_match(line)).collect();
        assert_eq!(node.read(&LogQuery::default(), Some(pattern)).await.0, expected, "{pattern}");
    }
    for pattern in ["(", "\\", "(.{999}){999}", &"a".repeat(20_000)] {
        assert!(LineFilter::new(pattern).is_err());
    }
}
