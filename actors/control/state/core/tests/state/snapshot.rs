//! Tests of the snapshot formats and of invalid snapshots.

use crate::feature_level::raise_level;
use crate::fixture::Harness;
use crate::golden::testdata;
use crate::script::{Line, command};
use jaco_fixtures::golden;
use jaco_model::command::Command;
use jaco_state::{Section, SnapshotError, State};
use std::assert_matches;

/// A script that populates every section of format 5.
const HISTORY: &str = "\
init id=1
apply shop web,n=2,image=web:1,port=80,env=x each,global,mount=data volume=data: note=hello
step add shop web 0
step add shop each alpha
step place shop-web-0 1 n1 1
step place shop-each-alpha 1 n1 1
report n1 shop-web-0.g1=pulling
report n1 shop-web-0.g1=running
report n1 shop-each-alpha.g1=failed
volume n1 jaco_shop_data shop data
report n1 shop-each-alpha.g1=stopped
step remove shop-each-alpha
apply shop web,n=3,image=web:2,port=80 each,global,mount=data volume=data:
step rollout shop web 2 paused from=1 code=unhealthy
step explain shop-web-0 no-room
scale shop web=4
restart shop/web
step place shop-web-0 2 n1 2
report n1 shop-web-0.g1=stopped
scale shop nothing=1
token one
token two
join one n2 beta raft=2
remove n2 force
forget n2
report n1 shop-web-0.g2=stopped
later 600000
step release shop default n1
apply blog web,n=1
step add blog web 0
step place blog-web-0 1 n1 1
apply site web,n=1 route=a.example
acme account
acme begin a.example
acme ordered a.example
acme challenge a.example
acme validating a.example
acme finalizing a.example
acme issued a.example
acme begin a.example
acme clock off";

/// Number of lines of `HISTORY` that each older format can represent.
const HISTORY_1: usize = 20;
const HISTORY_2: usize = 25;
const HISTORY_3: usize = 31;
const HISTORY_4: usize = 40;

fn full_state() -> State {
    harness_after(usize::MAX, true).state
}

/// Runs the first `n_lines` of `HISTORY`, with or without an IPAM configuration.
pub(crate) fn harness_after(n_lines: usize, has_addresses: bool) -> Harness {
    let mut harness = Harness::default();
    for line in HISTORY.lines().take(n_lines).map(Line::new) {
        if line.word(0) == "later" {
            harness.clock += line.word(1).parse::<u64>().expect("milliseconds");
            continue;
        }
        let mut command = command(&harness, &line);
        if let Command::InitCluster(init) = &mut command
            && !has_addresses
        {
            init.ipam = None;
        }
        harness.apply(command);
    }
    harness
}

/// Formats the sections as one text, each under a `== <name> <count>` header.
fn to_text(sections: &[Section]) -> String {
    let text = |section: &Section| {
        let lines = String::from_utf8(section.bytes.clone()).expect("sections are text");
        format!("== {} {}\n{lines}", section.name, section.count)
    };
    sections.iter().map(text).collect()
}

fn from_text(text: &str) -> Vec<Section> {
    let mut sections: Vec<Section> = Vec::new();
    for line in text.split_inclusive('\n') {
        match (line.strip_prefix("== "), sections.last_mut()) {
            (Some(head), _) => {
                let (name, count) = head.trim_end().split_once(' ').expect("name and count");
                let count = count.parse().expect("a number");
                sections.push(Section { name: name.to_owned(), count, bytes: Vec::new() });
            }
            (None, Some(section)) => section.bytes.extend(line.bytes()),
            (None, None) => panic!("a line before the first section"),
        }
    }
    sections
}

/// A released format never changes: when this fails, the change needs a new format version.
#[test]
fn format_5_is_unchanged() {
    let sections = check_golden("snapshot-v5.golden", &full_state());
    assert!(sections.iter().all(|section| section.count > 0), "a section is empty");
}

/// The golden file has feature level 3, which this version cannot reach.
#[test]
fn format_6_is_unchanged() {
    let golden = std::fs::read_to_string(testdata().join("snapshot-v6.golden")).unwrap();
    let restored = State::from_sections(&from_text(&golden)).unwrap();
    assert_eq!(to_text(&restored.to_sections()), golden);
    let same = crate::traffic::slot_addresses::upgraded().state;
    assert_eq!(
        (restored.slot_addresses.len(), &restored.slot_addresses),
        (2, &same.slot_addresses)
    );
    let outline = |state: &State| {
        Vec::from_iter(state.to_sections().into_iter().map(|section| (section.name, section.count)))
    };
    assert_eq!(outline(&restored), outline(&same));
}

#[test]
fn format_7_is_unchanged() {
    let sections = check_golden("snapshot-v7.golden", &crate::resources::with_one_of_each().state);
    assert!(sections.iter().rev().take(3).all(|section| section.count > 0));
}

#[test]
fn format_8_omits_empty_sections() {
    let mut harness = crate::resources::with_one_of_each();
    raise_level(&mut harness, 6);
    let mut sections = check_golden("snapshot-v8.golden", &harness.state);
    assert!(sections.iter().all(|section| section.count > 0), "a section is empty");
    sections[2].name = "backups".to_owned();
    let newer = State::from_sections(&sections).unwrap_err();
    assert_matches!(newer, SnapshotError::UnknownSection(name) if name == "backups");
}

#[test]
fn format_8_holds_every_section_of_format_5() {
    let mut harness = harness_after(usize::MAX, true);
    raise_level(&mut harness, 6);
    assert_eq!(State::from_sections(&harness.state.to_sections()).unwrap(), harness.state);
}

fn check_golden(file: &str, state: &State) -> Vec<Section> {
    let sections = state.to_sections();
    let text = to_text(&sections);
    golden::check(testdata().join(file), &text);
    let restored = State::from_sections(&from_text(&text)).expect("a golden file");
    assert_eq!(&restored, state);
    assert_eq!(restored.hash(), state.hash());
    sections
}

/// Earlier versions wrote these golden files from the same script.
#[test]
fn earlier_formats_are_readable() {
    for (file, n_lines, has_addresses) in [
        ("snapshot-v1.golden", HISTORY_1, false),
        ("snapshot-v2.golden", HISTORY_2, false),
        ("snapshot-v3.golden", HISTORY_3, true),
        ("snapshot-v4.golden", HISTORY_4, true),
    ] {
        let golden = std::fs::read_to_string(testdata().join(file)).unwrap();
        let same = harness_after(n_lines, has_addresses).state;
        let golden = with_current_hashes(&golden, &same);
        let restored = State::from_sections(&from_text(&golden)).unwrap();
        restored.check().unwrap();
        assert_eq!(restored, same, "{file}");
        assert_eq!(restored.hash(), same.hash(), "{file}");
        assert_eq!(State::from_sections(&restored.to_sections()).unwrap(), restored, "{file}");
    }
}

/// Replaces the spec hashes in a golden file with the current ones. Formats 1 to 4 predate the
/// first release, which froze the spec hash.
fn with_current_hashes(golden: &str, same: &State) -> String {
    let earlier = State::from_sections(&from_text(golden)).expect("a golden file is readable");
    let mut text = golden.to_owned();
    for (key, record) in &earlier.revisions {
        for (service, hash) in &record.hashes {
            text = text.replace(hash.as_str(), &same.revisions[key].hashes[service]);
        }
    }
    text
}

#[test]
fn an_empty_state_survives() {
    let restored = State::from_sections(&State::default().to_sections()).unwrap();
    assert_eq!(restored, State::default());
}

#[test]
fn invalid_snapshots_are_rejected() {
    let rejected = |change: &dyn Fn(&mut Vec<Section>)| {
        let mut sections = full_state().to_sections();
        change(&mut sections);
        State::from_sections(&sections).unwrap_err()
    };
    let header = br#"{"format":9,"applied_index":1,"more":true}"#;
    let newer = rejected(&|sections| sections[0].bytes = header.to_vec());
    assert_matches!(newer, SnapshotError::UnknownVersion(9));
    let missing = rejected(&|sections| drop(sections.remove(4)));
    assert_matches!(missing, SnapshotError::MissingSection("revisions"));
    let extra = rejected(&|sections| sections[4].name = "secrets".to_owned());
    assert_matches!(extra, SnapshotError::UnknownSection(name) if name == "secrets");
    let count = rejected(&|sections| sections[2].count = 9);
    assert_eq!(count.to_string(), "section nodes has 1 lines instead of 9");
    let torn = rejected(&|sections| {
        sections[2].bytes.pop();
        sections[2].bytes.pop();
    });
    assert_eq!(torn.to_string(), "line 1 of section nodes is unreadable");
    let early = rejected(&|sections| sections[4].name = "keyring".to_owned());
    assert_matches!(early, SnapshotError::UnknownSection(name) if name == "keyring");
    assert!(State::from_sections(&[]).is_err());
}
