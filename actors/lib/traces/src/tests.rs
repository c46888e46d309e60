//! Tests of the limits, the sampling, and the manual's tables.

use crate::span::TEXT_MAX;
use crate::{Attribute, SpanType, Tracer};
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message;
use std::time::Duration;

/// Empties the queue.
fn batches(tracer: &Tracer) -> Vec<Vec<Span>> {
    let next = || Some(tracer.queue().take_batch()).filter(|batch| !batch.is_empty());
    std::iter::from_fn(next).collect()
}

/// Records a span in which every text is far too long.
fn record_largest(tracer: &Tracer, span_type: SpanType) {
    let text = "€".repeat(TEXT_MAX * 4);
    let mut span = tracer.span(span_type, &text, None);
    Attribute::ALL.iter().for_each(|(attribute, _)| span.set(*attribute, &text));
}

/// The process's anonymous resident memory, in KiB.
#[cfg(target_os = "linux")]
fn resident_kib() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
    line.trim_end_matches("kB").trim().parse().unwrap()
}

#[test]
#[cfg(target_os = "linux")]
fn spans_that_nobody_takes_cost_less_than_8_mib() {
    let tracer = Tracer::new(1.0, 1);
    let before = resident_kib();
    let flood = || {
        for _ in 0..5_000 {
            record_largest(&tracer, SpanType::Runtime);
            (0..10).for_each(|_| drop(tracer.span(SpanType::Commit, "", None)));
        }
    };
    flood();
    // The exporter holds one batch, and its encoding.
    let batch = tracer.queue().take_batch();
    let encoded: Vec<_> = batch.iter().map(Message::encode_to_vec).collect();
    flood();
    let grown = resident_kib().saturating_sub(before);
    assert!(grown < 8 << 10, "{grown} KiB with a batch of {}", encoded.len());
    assert!(tracer.queue().take_new_loss() > Some(100_000));
}

#[test]
fn traffic_leaves_room_for_the_spans_of_a_change() {
    let tracer = Tracer::new(1.0, 1);
    (0..2_000).for_each(|_| record_largest(&tracer, SpanType::Request));
    assert!(tracer.queue().take_new_loss().is_some());
    assert_eq!(tracer.queue().take_new_loss(), None);
    (0..100).for_each(|_| record_largest(&tracer, SpanType::Runtime));
    assert_eq!(tracer.queue().take_new_loss(), None);
    let spans = batches(&tracer).concat();
    assert_eq!(spans.iter().filter(|span| span.name.starts_with("runtime.€")).count(), 100);
    let largest = (Attribute::ALL.len() + 1) * (TEXT_MAX + 48);
    assert!(spans.iter().all(|span| span.encoded_len() < largest));
}

#[test]
fn each_period_of_losses_is_reported_once() {
    let tracer = Tracer::new(1.0, 1);
    let is_reported = |spans| {
        (0..spans).for_each(|_| record_largest(&tracer, SpanType::Request));
        tracer.queue().take_new_loss().is_some()
    };
    assert_eq!([2_000, 1, 1, 0, 1].map(is_reported), [true, false, false, false, true]);
}

#[test]
fn a_child_names_its_parent_and_a_failure_its_code() {
    let tracer = Tracer::new(1.0, 1);
    let parent = tracer.span(SpanType::Cli, "apply", None);
    parent.child(SpanType::Commit).fail("no_leader");
    drop(parent);
    let [child, parent] = &batches(&tracer).concat()[..] else { panic!() };
    assert_eq!((&*parent.name, &*child.name), ("cli.apply", "raft.commit"));
    assert_eq!((&child.trace_id, &child.parent_span_id), (&parent.trace_id, &parent.span_id));
    assert!(parent.parent_span_id.is_empty() && parent.span_id != child.span_id);
    assert!(
        parent.status.is_none() && child.status.as_ref().is_some_and(|status| status.code == 2)
    );
    assert_eq!(child.attributes, [crate::span::text_attribute("error.type", "no_leader")]);
}

#[test]
fn the_configured_share_is_sampled() {
    let sampled = |share| {
        let tracer = Tracer::new(share, 0x5eed);
        let mut count = 0;
        for _ in 0..10_000 {
            if tracer.samples() {
                count += 1;
            }
        }
        count
    };
    assert_eq!((sampled(0.0), sampled(1.0)), (0, 10_000));
    assert!((900..1_100).contains(&sampled(0.1)));
}

#[test]
fn a_flush_does_not_wait_for_a_failing_collector() {
    let tracer = Tracer::new(1.0, 1);
    let forever = Duration::from_hours(1);
    assert_eq!(tracer.flush(forever), Ok(()));
    drop(tracer.span(SpanType::Commit, "", None));
    assert_eq!(tracer.flush(Duration::ZERO), Err("no response within 0 ms".to_owned()));
    tracer.queue().report(Some("refused".to_owned()));
    assert_eq!(tracer.flush(forever), Err("refused".to_owned()));
}

#[test]
fn the_manual_lists_all_spans_and_attributes() {
    const MARK: &str = "<!-- Generated from actors/lib/traces/src/catalog.rs. -->\n";
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/reference/monitoring.md");
    let manual = std::fs::read_to_string(file).unwrap();
    let (before, rest) = manual.split_once(MARK).unwrap();
    let next_section = rest.find("\n## ").unwrap();
    let mut text = before.to_owned() + MARK;
    text += "\n| span | covers |\n|---|---|\n";
    for (span_type, description) in SpanType::ALL {
        text += &format!("| `{}` | {description} |\n", span_type.name());
    }
    text += "\n| attribute | value |\n|---|---|\n";
    for (attribute, description) in Attribute::ALL {
        text += &format!("| `{}` | {description} |\n", attribute.name());
    }
    text += &rest[next_section..];
    jaco_fixtures::golden::check(file, &text);
}
