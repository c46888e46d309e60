//! [`Retrier`]: repeats the requests of one store while its server is away.
//!
//! Every request may be repeated. Dropping its future ends the wait at once.

mod patience;
mod pauses;

pub use patience::Patience;

use crate::trouble::{Kind, Trouble};
use jaco_kit::{Entropy, Stopwatch};
use pauses::Pauses;
use std::fmt::Display;
use std::time::Duration;

/// A request that is delayed for less than this is not worth a word to the user.
const SHOWN_AFTER: Duration = Duration::from_secs(3);

/// The retries of one store.
pub(crate) struct Retrier {
    patience: Patience,
    place: String,
}

impl Retrier {
    pub(crate) fn new(patience: &Patience, place: &dyn Display) -> Retrier {
        Retrier { patience: patience.clone(), place: place.to_string() }
    }

    /// Repeats `attempt` until it succeeds, fails for good, or the patience ends.
    pub(crate) async fn run<T, F: Future<Output = Result<T, Trouble>>>(
        &self,
        attempt: impl Fn() -> F,
    ) -> Result<T, Trouble> {
        let since_start = Stopwatch::start();
        let mut since_failure = None;
        let mut pauses = Pauses::new(Entropy.seed().unwrap_or_default());
        let mut wait = None;
        loop {
            let outcome = attempt().await;
            if !outcome.as_ref().is_err_and(|trouble| trouble.kind == Kind::Unreachable) {
                self.patience.set_reached();
            }
            let trouble = match outcome {
                Err(trouble) if trouble.kind.is_transient() => trouble,
                outcome => return outcome,
            };
            let waited = since_failure.get_or_insert_with(Stopwatch::start).elapsed();
            let Some(pause) = pauses.next(waited, trouble.retry_after, self.patience.limit())
            else {
                return Err(trouble.given_up_after(since_start.elapsed()));
            };
            if since_start.elapsed() + pause >= SHOWN_AFTER {
                let wait = wait.get_or_insert_with(|| self.patience.begin_wait());
                wait.set_cause(trouble.cause_of_wait(&self.place));
            }
            tokio::time::sleep(pause).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_server_that_was_reached_gets_lasting_patience() {
        let patience = Patience::lasting();
        let retrier = Retrier::new(&patience, &"here");
        // No brief wait allows for this pause, so the first attempt is the last.
        let refused = || async {
            Err::<(), _>(
                Kind::Unreachable.because("refused").retrying_after(Some(Patience::LASTING / 2)),
            )
        };
        assert_eq!(retrier.run(refused).await.unwrap_err().kind, Kind::Unreachable);
        assert_eq!(patience.limit(), Patience::BRIEF);
        retrier.run(|| async { Ok(()) }).await.unwrap();
        let of_next_store = Retrier::new(&patience, &"here");
        assert_eq!(of_next_store.patience.limit(), Patience::LASTING);
    }
}
