//! The bounded queue of a core's inputs, and the inputs from which a new core is rebuilt.

use std::collections::BTreeMap;

/// Queued inputs from which [`Policy::Drop`] and [`Policy::Refuse`] apply.
pub const INBOX_CAPACITY: usize = 4_096;

/// Queued inputs from which the inbox overflows. It exceeds the capacity, so that inputs that may
/// be lost never displace the others.
const OVERFLOW_FROM: usize = 2 * INBOX_CAPACITY;

/// The treatment of an input in an [`Inbox`]. The text names the subject of the input.
///
/// A new core receives the last input of each subject, in the order of these variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Policy {
    /// Dropped if the inbox is full, because it is repeated or a periodic check replaces it.
    Drop,
    /// Refused if the inbox is full. The sender reports that to its caller.
    Refuse,
    /// Always queued. The core's own operations limit the number of their results.
    Keep,
    /// Always queued, because the core reacts to each change.
    Change(&'static str),
    /// Replaces a queued input of the same subject.
    Newest(&'static str),
    /// Like `Newest`, for the replicated state. A core acts once it has a state, so a new core
    /// receives it after everything else.
    State,
}

/// An input that can wait in an [`Inbox`]. `as_ref` returns the name of its variant.
pub trait Queued: Clone + AsRef<str> {
    fn policy(&self) -> Policy;

    /// Takes over what must not be lost from the queued input that this one replaces.
    fn absorb(&mut self, _older: &Self) {}
}

/// Holds the inputs that a core has not taken yet. It is closed while there is no core.
#[derive(Debug)]
pub struct Inbox<I> {
    is_open: bool,
    queue: Vec<I>,
    /// Positions of the queued inputs that a newer one replaces.
    replaceable: BTreeMap<Policy, usize>,
    /// The last input of each subject.
    latest: BTreeMap<Policy, I>,
    has_overflowed: bool,
    counts: InboxCounts,
}

/// Statistics of an [`Inbox`] since its creation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct InboxCounts {
    /// The largest number of queued inputs.
    pub peak: usize,
    /// Inputs that were dropped or refused because the inbox was full.
    pub rejected: u64,
}

impl<I: Queued> Inbox<I> {
    /// Opens the inbox for a new core, and queues the last input of each subject.
    pub fn open(&mut self) {
        self.take();
        self.is_open = true;
        self.queue.extend(self.latest.values().cloned());
        let queued = self.latest.keys().copied().zip(0..);
        self.replaceable.extend(queued.filter(|(policy, _)| policy.replaces()));
    }

    /// Discards the queue. Until the next `open`, only the last input of each subject is stored.
    pub fn close(&mut self) {
        self.take();
        self.is_open = false;
    }

    /// Applies the input's policy. Returns true if the input is now queued.
    pub fn push(&mut self, mut input: I) -> bool {
        let policy = input.policy();
        if policy.replaces() || matches!(policy, Policy::Change(_)) {
            self.latest.insert(policy, input.clone());
        }
        if !self.is_open {
            return false;
        }
        // The newer input takes the older one's position. Inputs behind that position may rely on
        // a state that is at least as new, such as the result of a proposal.
        if let Some(&at) = self.replaceable.get(&policy) {
            input.absorb(&self.queue[at]);
            self.queue[at] = input;
            return true;
        }
        let may_be_lost = matches!(policy, Policy::Drop | Policy::Refuse);
        if self.queue.len() >= if may_be_lost { INBOX_CAPACITY } else { OVERFLOW_FROM } {
            self.has_overflowed |= !may_be_lost;
            self.counts.rejected += 1;
            return false;
        }
        if policy.replaces() {
            self.replaceable.insert(policy, self.queue.len());
        }
        self.queue.push(input);
        self.counts.peak = self.counts.peak.max(self.queue.len());
        true
    }

    /// Empties the queue. Returns `None` if it has lost an input that had to arrive; the core must
    /// then be replaced.
    pub fn take(&mut self) -> Option<Vec<I>> {
        self.replaceable.clear();
        let inputs = std::mem::take(&mut self.queue);
        (!std::mem::take(&mut self.has_overflowed)).then_some(inputs)
    }

    pub fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    pub fn counts(&self) -> InboxCounts {
        self.counts
    }
}

impl<I> Default for Inbox<I> {
    fn default() -> Inbox<I> {
        Inbox {
            is_open: false,
            queue: Vec::new(),
            replaceable: BTreeMap::new(),
            latest: BTreeMap::new(),
            has_overflowed: false,
            counts: InboxCounts::default(),
        }
    }
}

impl Policy {
    fn replaces(self) -> bool {
        matches!(self, Policy::Newest(_) | Policy::State)
    }
}

#[cfg(test)]
#[expect(unused_qualifications, reason = "the derive qualifies the imported variants")]
mod tests {
    use super::*;
    use Input::{Leads, Request, Result, Sample, State, Suspects};

    #[derive(Clone, Debug, PartialEq, strum::AsRefStr)]
    enum Input {
        /// The changes that led to the state.
        State(Vec<u8>),
        Suspects(u8),
        Leads(bool),
        Result,
        Request,
        Sample,
    }

    impl Queued for Input {
        fn policy(&self) -> Policy {
            match self {
                State(_) => Policy::State,
                Suspects(_) => Policy::Newest("suspects"),
                Leads(_) => Policy::Change("leadership"),
                Result => Policy::Keep,
                Request => Policy::Refuse,
                Sample => Policy::Drop,
            }
        }

        fn absorb(&mut self, older: &Input) {
            if let (State(changes), State(older)) = (self, older) {
                changes.extend(older);
            }
        }
    }

    fn opened(inputs: impl IntoIterator<Item = Input>) -> Inbox<Input> {
        let mut inbox = Inbox::default();
        inbox.open();
        inputs.into_iter().for_each(|input| assert!(inbox.push(input)));
        inbox
    }

    #[test]
    fn a_new_state_takes_the_place_of_a_queued_one_and_changes_all_arrive() {
        let mut inbox = opened([State(vec![1]), Leads(false), Result, State(vec![2]), Leads(true)]);
        assert_eq!(inbox.take().unwrap(), [State(vec![2, 1]), Leads(false), Result, Leads(true)]);
        inbox.push(State(vec![3]));
        assert_eq!(inbox.take().unwrap(), [State(vec![3])]);
    }

    #[test]
    fn a_full_inbox_rejects_only_what_may_be_lost() {
        let mut inbox = opened(vec![Sample; INBOX_CAPACITY]);
        assert!(!inbox.push(Sample) && !inbox.push(Request));
        assert!(inbox.push(Result) && inbox.push(Leads(true)) && inbox.push(Suspects(1)));
        assert_eq!(inbox.counts(), InboxCounts { peak: INBOX_CAPACITY + 3, rejected: 2 });
        assert_eq!(inbox.take().unwrap().len(), INBOX_CAPACITY + 3);
        assert!(inbox.push(Request));
    }

    #[test]
    fn an_overflow_is_reported_and_the_next_core_has_the_last_change() {
        let mut inbox = opened(vec![Result; OVERFLOW_FROM]);
        assert!(!inbox.push(Leads(true)));
        assert_eq!((inbox.take(), inbox.counts().peak), (None, OVERFLOW_FROM));
        inbox.open();
        assert_eq!(inbox.take().unwrap(), [Leads(true)]);
    }

    #[test]
    fn a_new_core_receives_the_last_input_of_each_subject_and_the_state_last() {
        let mut inbox = opened([State(vec![1]), Leads(true), Suspects(1), Result, Sample]);
        inbox.close();
        for input in [Suspects(2), Result, Leads(false)] {
            assert!(!inbox.push(input) && inbox.is_empty());
        }
        inbox.open();
        inbox.push(State(vec![2]));
        assert_eq!(inbox.take().unwrap(), [Leads(false), Suspects(2), State(vec![2, 1])]);
    }
}
