//! Polls an event source only after its own waker has fired.
//!
//! This saves work in a task that waits for several sources and is mostly woken by the others.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, Wake, Waker};

/// A flag that is set when the wrapped source may be ready.
pub(super) struct Bell {
    rope: Arc<Rope>,
    /// The waker given to the source. It sets the flag and wakes the task.
    waker: Waker,
}

struct Rope {
    has_rung: AtomicBool,
    /// The task that polled last.
    task: Mutex<Waker>,
}

impl Wake for Rope {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        // Set the flag before waking: `poll` registers its waker first and then reads the flag, so
        // no wake-up is lost.
        self.has_rung.store(true, Ordering::SeqCst);
        self.task.lock().unwrap_or_else(PoisonError::into_inner).wake_by_ref();
    }
}

impl fmt::Debug for Bell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Bell").finish_non_exhaustive()
    }
}

impl Bell {
    /// Creates the flag in the set state, so that the first poll reaches the source.
    pub(super) fn new() -> Bell {
        let task = Mutex::new(Waker::noop().clone());
        let rope = Arc::new(Rope { has_rung: AtomicBool::new(true), task });
        Bell { waker: Waker::from(rope.clone()), rope }
    }

    /// Polls the source if the flag is set.
    pub(super) fn poll<T>(
        &self,
        cx: &mut Context<'_>,
        ask: impl FnOnce(&mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        self.rope.is_heard_by(cx.waker());
        if !self.rope.has_rung.swap(false, Ordering::SeqCst) {
            return Poll::Pending;
        }
        let answer = ask(&mut Context::from_waker(&self.waker));
        if answer.is_ready() {
            // A ready source has not registered the waker, so it must be polled again.
            self.rope.has_rung.store(true, Ordering::SeqCst);
        }
        answer
    }
}

impl Rope {
    fn is_heard_by(&self, waker: &Waker) {
        let mut task = self.task.lock().unwrap_or_else(PoisonError::into_inner);
        if !task.will_wake(waker) {
            task.clone_from(waker);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;
    use std::sync::atomic::AtomicU32;

    #[derive(Default)]
    struct Task(AtomicU32);

    impl Wake for Task {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }

    /// A source that records its poll count and last waker.
    #[derive(Default)]
    struct Asked {
        count: Cell<u32>,
        waker: Cell<Option<Waker>>,
    }

    impl Asked {
        fn by(&self, bell: &Bell, task: &Arc<Task>, answer: Poll<()>) -> Poll<()> {
            let waker = Waker::from(task.clone());
            bell.poll(&mut Context::from_waker(&waker), |cx| {
                self.count.set(self.count.get() + 1);
                self.waker.set(Some(cx.waker().clone()));
                answer
            })
        }

        fn ring(&self) {
            self.waker.take().expect("it was asked").wake();
        }
    }

    #[test]
    fn it_is_asked_at_first_and_then_when_it_rang() {
        let (bell, task, asked) = (Bell::new(), Arc::new(Task::default()), Asked::default());
        for _ in 0..3 {
            assert_eq!(asked.by(&bell, &task, Poll::Pending), Poll::Pending);
        }
        assert_eq!((asked.count.get(), task.0.load(Ordering::SeqCst)), (1, 0));
        asked.ring();
        assert_eq!(task.0.load(Ordering::SeqCst), 1);
        assert_eq!(asked.by(&bell, &task, Poll::Ready(())), Poll::Ready(()));
        assert_eq!(asked.count.get(), 2);
    }

    #[test]
    fn what_was_ready_is_asked_again() {
        let (bell, task, asked) = (Bell::new(), Arc::new(Task::default()), Asked::default());
        for _ in 0..3 {
            assert_eq!(asked.by(&bell, &task, Poll::Ready(())), Poll::Ready(()));
        }
        assert_eq!(asked.by(&bell, &task, Poll::Pending), Poll::Pending);
        assert_eq!(asked.by(&bell, &task, Poll::Ready(())), Poll::Pending);
        assert_eq!(asked.count.get(), 4);
    }

    #[test]
    fn who_asked_last_hears_it_also_when_nothing_was_asked() {
        let (bell, asked) = (Bell::new(), Asked::default());
        let (first, second) = (Arc::new(Task::default()), Arc::new(Task::default()));
        assert_eq!(asked.by(&bell, &first, Poll::Pending), Poll::Pending);
        assert_eq!(asked.by(&bell, &second, Poll::Pending), Poll::Pending);
        asked.ring();
        assert_eq!(first.0.load(Ordering::SeqCst), 0);
        assert_eq!(second.0.load(Ordering::SeqCst), 1);
    }

    #[test]
    fn what_rings_while_it_is_asked_is_asked_again() {
        let (bell, task) = (Bell::new(), Arc::new(Task::default()));
        let waker = Waker::from(task.clone());
        let mut cx = Context::from_waker(&waker);
        let pending: Poll<()> = bell.poll(&mut cx, |cx| {
            cx.waker().wake_by_ref();
            Poll::Pending
        });
        assert_eq!(pending, Poll::Pending);
        assert_eq!(bell.poll(&mut cx, |_| Poll::Ready(7)), Poll::Ready(7));
        assert_eq!(task.0.load(Ordering::SeqCst), 1);
    }
}
