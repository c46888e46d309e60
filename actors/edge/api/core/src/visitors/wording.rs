//! Words the effect of a stop on visitors in one line.

use super::length::Length;
use jaco_model::prose;
use jaco_model::request_hold::MAX_HOLD;
use jaco_queries::HOLDING_MAX;

/// The number of addresses that a sentence names before it counts the others.
const NAMED_MAX: usize = 3;

/// Returns the sentence for visitors of `addresses`. Without `is_held`, their requests may fail at once.
pub(super) fn sentence(
    addresses: &[String],
    length: &Length,
    is_held: bool,
    has_deadline: bool,
) -> String {
    let effect = match length {
        Length::Until(event) => format!("get errors until {event}"),
        Length::Limited { seconds, is_whole } if is_held => with_hold(*seconds, *is_whole),
        Length::Limited { seconds: 0, .. } => "may get errors during the stop".to_owned(),
        Length::Limited { seconds, is_whole } => {
            format!("may get errors for {}", about(*seconds, *is_whole))
        }
    };
    // The figure for work on data has an estimate in it, and one for a part says "or more".
    let basis = if length.is_whole() && !has_deadline { ", going by the last start" } else { "" };
    let mut text = format!("Visitors of {} {effect}{basis}.", names(addresses));
    if has_deadline && is_held {
        text += &format!(" Running requests can be cut after {} s.", HOLDING_MAX.as_secs());
    }
    text
}

fn with_hold(seconds: u64, is_whole: bool) -> String {
    let hold = MAX_HOLD.as_secs();
    if seconds > hold {
        let rest = about(seconds - hold, is_whole);
        return format!("wait for {hold} s, and then get errors for {rest}");
    }
    if seconds == 0 {
        return format!("wait for up to {hold} s, and get errors if the stop lasts longer");
    }
    let wait = format!("wait {}", about(seconds, is_whole));
    if is_whole { wait } else { format!("{wait}, and get errors if the stop lasts over {hold} s") }
}

fn about(seconds: u64, is_whole: bool) -> String {
    let time = match seconds {
        0..90 => format!("{seconds} s"),
        90..5_400 => format!("{} minutes", (seconds + 30) / 60),
        _ => format!("{} hours", seconds.saturating_add(1_800) / 3_600),
    };
    if is_whole { format!("about {time}") } else { format!("about {time} or more") }
}

/// Lists the addresses, without the paths of a domain that is named itself.
fn names(addresses: &[String]) -> String {
    let is_implied = |address: &str| {
        address.split_once('/').is_some_and(|(domain, _)| addresses.iter().any(|own| own == domain))
    };
    let mut names = addresses.to_vec();
    names.retain(|address| !is_implied(address));
    if names.len() > NAMED_MAX + 1 {
        let n_others = names.split_off(NAMED_MAX).len();
        names.push(format!("{n_others} other addresses"));
    }
    prose::list(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn effect(seconds: u64, is_whole: bool, is_held: bool) -> String {
        let length = Length::Limited { seconds, is_whole };
        let text = sentence(&["a".to_owned()], &length, is_held, false);
        text.replace("Visitors of a ", "")
    }

    #[test]
    fn errors_begin_where_the_hold_ends() {
        assert_eq!(effect(30, true, true), "wait about 30 s, going by the last start.");
        assert_eq!(
            effect(31, true, true),
            "wait for 30 s, and then get errors for about 1 s, going by the last start."
        );
        assert_eq!(
            effect(140, false, true),
            "wait for 30 s, and then get errors for about 2 minutes or more."
        );
    }

    #[test]
    fn a_cluster_that_cannot_hold_requests_promises_no_wait() {
        assert_eq!(
            effect(4, true, false),
            "may get errors for about 4 s, going by the last start."
        );
        assert_eq!(effect(0, false, false), "may get errors during the stop.");
    }

    #[test]
    fn many_addresses_are_counted() {
        let list = |text: &str| names(&Vec::from_iter(text.split(' ').map(str::to_owned)));
        assert_eq!(list("a a/api b/api"), "a and b/api");
        assert_eq!(list("a b c d"), "a, b, c and d");
        assert_eq!(list("a b c d e"), "a, b, c and 2 other addresses");
    }
}
