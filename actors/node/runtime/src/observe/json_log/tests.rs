//! Reads real files that are damaged, grow and rotate.

use super::{LogFiles, encode_record};
use crate::observe::logs::{LogItem, LogLine, LogQuery, LogSource, LogStream};
use futures_util::{FutureExt as _, StreamExt as _};
use jaco_model::WallMs;
use std::fs::{self, File};
use std::io::Write as _;
use std::ops::Range;
use tokio::sync::oneshot;

const HALF: &str = r#"{"log":"cut {\"log\":\""#;

/// The directory of a container whose engine keeps three files.
struct Log(tempfile::TempDir);

impl Log {
    /// Takes the files oldest first.
    fn with(files: &[String]) -> Log {
        let log = Log(tempfile::tempdir().unwrap());
        for text in files {
            log.rotate();
            log.append(text);
        }
        log
    }

    fn path(&self, suffix: &str) -> String {
        format!("{}/json.log{suffix}", self.0.path().display())
    }

    fn append(&self, text: &str) {
        let mut file = File::options().create(true).append(true).open(self.path("")).unwrap();
        file.write_all(text.as_bytes()).unwrap();
    }

    fn rotate(&self) {
        for (from, to) in [(".1", ".2"), ("", ".1")] {
            // A young log lacks these files.
            let _ = fs::rename(self.path(from), self.path(to));
        }
    }

    /// The container exits when the sender is dropped.
    fn open(&self, query: LogQuery) -> (LogStream, oneshot::Sender<()>) {
        let (process, exit) = oneshot::channel();
        (LogFiles::open(&self.path(""), 3).unwrap().read(0, query, exit.map(drop).boxed()), process)
    }

    async fn read(&self, since: Option<u64>, until: Option<u64>, tail: Option<u64>) -> String {
        let time = |second: u64| WallMs(second * 1_000);
        let query =
            LogQuery { follow: false, since: since.map(time), until: until.map(time), tail };
        take(&mut self.open(query).0, usize::MAX).await
    }
}

/// Returns the next items as `1 Damaged:1-3 3`.
async fn take(items: &mut LogStream, count: usize) -> String {
    let second =
        |ns: u64| if ns == u64::MAX { String::new() } else { (ns / 1_000_000_000).to_string() };
    let texts = items.take(count).map(|item| match item.unwrap() {
        LogItem::Line(line) => line.line,
        LogItem::Gap(gap) => {
            format!("{:?}:{}-{}", gap.cause, second(gap.span.first_ns), second(gap.span.last_ns))
        }
    });
    texts.collect::<Vec<_>>().await.join(" ")
}

/// The text of each line is its time in seconds.
fn records(seconds: Range<u64>) -> String {
    let record = |second: u64| {
        let ts_ns = second * 1_000_000_000;
        let line = LogLine { ts_ns, stream: LogSource::Stdout, line: second.to_string() };
        String::from_utf8(encode_record(line).unwrap()).unwrap()
    };
    seconds.map(record).collect()
}

fn piece(second: u64, text: &str) -> String {
    format!(r#"{{"log":"{text}","stream":"stdout","time":"1970-01-01T00:00:0{second}Z"}}"#) + "\n"
}

fn followed(tail: Option<u64>) -> LogQuery {
    LogQuery { follow: true, tail, ..LogQuery::default() }
}

/// As in moby/moby#29511 after a full disk, and in docker/for-linux#140 after a loss of power.
#[tokio::test]
async fn each_selection_reads_past_damage_and_names_it_if_it_lies_within() {
    for damage in [HALF.to_owned(), "\0".repeat(200_000), "junk\n".to_owned()] {
        let log = Log::with(&[records(1..3) + &damage + &records(5..7), records(7..8)]);
        assert_eq!(log.read(None, None, None).await, "1 2 Damaged:2-5 5 6 7");
        assert_eq!(log.read(Some(3), None, None).await, "Damaged:2-5 5 6 7");
        assert_eq!(log.read(Some(6), None, None).await, "6 7");
        assert_eq!(log.read(None, Some(1), None).await, "1");
        assert_eq!(log.read(None, Some(3), None).await, "1 2 Damaged:2-5");
        assert_eq!(log.read(None, None, Some(2)).await, "6 7");
        assert_eq!(log.read(None, None, Some(4)).await, "2 Damaged:2-5 5 6 7");
        assert_eq!(log.read(None, Some(5), Some(2)).await, "2 Damaged:2-5 5");
    }
}

#[tokio::test]
async fn a_record_that_is_torn_at_any_byte_costs_only_itself() {
    let torn = records(2..3);
    for length in 1..torn.len() {
        let log = Log::with(&[records(1..2) + &torn[..length] + &records(3..4)]);
        assert_eq!(log.read(None, None, None).await, "1 Damaged:1-3 3", "{length}");
    }
}

#[tokio::test]
async fn half_a_record_at_the_end_is_damage_unless_it_grows() {
    let log = Log::with(&[records(1..2) + HALF, records(3..4) + HALF]);
    assert_eq!(log.read(None, None, None).await, "1 Damaged:1-3 3 Damaged:3-");

    let next = records(2..3);
    let log = Log::with(&[records(1..2) + &next[..9]]);
    let (mut items, _process) = log.open(LogQuery::default());
    log.append(&next[9..]);
    assert_eq!(take(&mut items, usize::MAX).await, "1");
}

#[tokio::test]
async fn a_tail_has_whole_lines_however_far_back_it_begins() {
    let log = Log::with(&[records(0..3_000), records(3_000..3_001), records(3_001..6_000)]);
    for tail in [0, 1, 900, 2_999, 3_000, 3_001, 6_000, 7_000] {
        let wanted = (6_000_u64.saturating_sub(tail)..6_000).map(|second| second.to_string());
        assert!(
            log.read(None, None, Some(tail)).await == Vec::from_iter(wanted).join(" "),
            "{tail}"
        );
    }
    let text = "x".repeat(16 << 10);
    let log = Log::with(&[records(1..2) + &piece(2, &text).repeat(9), piece(2, "end\\n")]);
    assert!(log.read(None, None, Some(1)).await == text.repeat(9) + "end");
}

#[tokio::test]
async fn the_pieces_around_damage_are_not_joined() {
    let text = "x".repeat(16 << 10);
    let log = Log::with(&[piece(2, &text) + HALF + &piece(2, "end\\n")]);
    assert!(log.read(None, None, None).await == text + " Damaged:2-2 end");
}

#[tokio::test]
async fn a_follower_passes_damage_and_rotations_and_ends_after_the_last_line() {
    let log = Log::with(&[records(1..3)]);
    let (mut items, process) = log.open(followed(Some(1)));
    assert_eq!(take(&mut items, 1).await, "2");
    log.append(&(HALF.to_owned() + &records(4..5)));
    assert_eq!(take(&mut items, 2).await, "Damaged:2-4 4");
    for second in [5, 6] {
        log.append(&records(second..second + 1));
        log.rotate();
    }
    log.append(&records(7..8));
    assert_eq!(take(&mut items, 3).await, "5 6 7");
    log.rotate();
    log.append(&records(8..9));
    drop(process);
    assert_eq!(take(&mut items, usize::MAX).await, "8");
}

#[tokio::test]
async fn a_follower_names_the_files_that_were_removed_or_emptied_before_it_read_them() {
    let log = Log::with(&[records(1..2)]);
    let (mut items, _process) = log.open(followed(None));
    for second in 2..6 {
        log.rotate();
        log.append(&records(second..second + 1));
    }
    log.append(&records(6..7));
    assert_eq!(take(&mut items, 6).await, "1 Rotated:1-3 3 4 5 6");
    fs::write(log.path(""), records(8..9)).unwrap();
    assert_eq!(take(&mut items, 2).await, "Rotated:6-8 8");
}

#[tokio::test]
async fn a_rotation_that_is_under_way_hides_and_repeats_no_file() {
    let log = Log::with(&[records(1..2), records(2..3)]);
    fs::rename(log.path(".1"), log.path(".2")).unwrap();
    assert_eq!(log.read(None, None, None).await, "1 2");
    fs::hard_link(log.path(""), log.path(".1")).unwrap();
    assert_eq!(log.read(None, None, None).await, "1 2");
    fs::remove_file(log.path("")).unwrap();
    assert_eq!(log.read(None, None, None).await, "1 2");
}
