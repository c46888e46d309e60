//! Drops the lines of a search that are neither a match nor near one.

use super::Found;
use futures_util::{StreamExt, TryStreamExt, stream};
use jaco_endpoints::{ContextWindow, LineContext};
use jaco_model::Fault;
use jaco_peers::rpc::Items;
use jaco_runtime::LineFilter;

/// The memory for lines that may precede a match. Further ones are sent, and the client drops them.
const HELD_MAX_BYTES: usize = 256 << 10;

pub(super) fn filter_lines(
    found: Items<Found>,
    filter: LineFilter,
    context: LineContext,
) -> Items<Found> {
    let mut window = ContextWindow::new(context, HELD_MAX_BYTES);
    let passed = found.map_ok(move |item| {
        let items = match item {
            Found::Line(line) => {
                let is_match = filter.is_match(&line.line);
                Vec::from_iter(window.push(line, is_match).into_iter().map(Found::Line))
            }
            other => vec![other],
        };
        stream::iter(items).map(Ok::<Found, Fault>)
    });
    passed.try_flatten().boxed()
}
