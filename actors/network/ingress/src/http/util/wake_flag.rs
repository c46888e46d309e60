//! Polls an event source only after its own waker has fired.
//!
//! This saves work in a task that waits for several sources and is mostly woken by the others.

use std::cell::RefCell;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, Wake, Waker};

/// A flag that is set when the wrapped source may be ready.
#[derive(Debug)]
pub(crate) struct WakeFlag {
    inner: Arc<Inner>,
    /// The waker given to the source. It sets the flag and wakes the task.
    waker: Waker,
    /// A copy of the registered waker, to compare without the lock.
    task: RefCell<Waker>,
}

#[derive(Debug)]
struct Inner {
    is_set: AtomicBool,
    /// The task that polled last.
    task: Mutex<Waker>,
}

impl Wake for Inner {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        // Set the flag before waking: `poll` registers its waker first and then reads the flag, so
        // no wake-up is lost.
        self.is_set.store(true, Ordering::SeqCst);
        self.task.lock().unwrap_or_else(PoisonError::into_inner).wake_by_ref();
    }
}

impl WakeFlag {
    /// Creates the flag in the set state, so that the first poll reaches the source.
    pub(crate) fn new() -> WakeFlag {
        let task = Mutex::new(Waker::noop().clone());
        let inner = Arc::new(Inner { is_set: AtomicBool::new(true), task });
        WakeFlag { waker: Waker::from(inner.clone()), inner, task: Waker::noop().clone().into() }
    }

    /// Polls the source if the flag is set.
    pub(crate) fn poll<T>(
        &self,
        cx: &mut Context<'_>,
        poll_source: impl FnOnce(&mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        self.register(cx.waker());
        if !self.inner.is_set.load(Ordering::SeqCst) {
            return Poll::Pending;
        }
        self.inner.is_set.swap(false, Ordering::SeqCst);
        let result = poll_source(&mut Context::from_waker(&self.waker));
        if result.is_ready() {
            // A ready source has not registered the waker, so it must be polled again.
            self.inner.is_set.store(true, Ordering::SeqCst);
        }
        result
    }

    fn register(&self, waker: &Waker) {
        let mut task = self.task.borrow_mut();
        if !task.will_wake(waker) {
            task.clone_from(waker);
            self.inner.task.lock().unwrap_or_else(PoisonError::into_inner).clone_from(waker);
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
    struct Source {
        count: Cell<u32>,
        waker: Cell<Option<Waker>>,
    }

    impl Source {
        fn poll(&self, flag: &WakeFlag, task: &Arc<Task>, result: Poll<()>) -> Poll<()> {
            let waker = Waker::from(task.clone());
            flag.poll(&mut Context::from_waker(&waker), |cx| {
                self.count.set(self.count.get() + 1);
                self.waker.set(Some(cx.waker().clone()));
                result
            })
        }

        fn wake(&self) {
            self.waker.take().expect("it was asked").wake();
        }
    }

    #[test]
    fn the_source_is_polled_first_and_after_each_wake() {
        let flag = WakeFlag::new();
        let task = Arc::new(Task::default());
        let source = Source::default();
        for _ in 0..3 {
            assert_eq!(source.poll(&flag, &task, Poll::Pending), Poll::Pending);
        }
        assert_eq!((source.count.get(), task.0.load(Ordering::SeqCst)), (1, 0));
        source.wake();
        assert_eq!(task.0.load(Ordering::SeqCst), 1);
        assert_eq!(source.poll(&flag, &task, Poll::Ready(())), Poll::Ready(()));
        assert_eq!(source.count.get(), 2);
    }

    #[test]
    fn a_ready_source_is_polled_again() {
        let flag = WakeFlag::new();
        let task = Arc::new(Task::default());
        let source = Source::default();
        for _ in 0..3 {
            assert_eq!(source.poll(&flag, &task, Poll::Ready(())), Poll::Ready(()));
        }
        assert_eq!(source.poll(&flag, &task, Poll::Pending), Poll::Pending);
        assert_eq!(source.poll(&flag, &task, Poll::Ready(())), Poll::Pending);
        assert_eq!(source.count.get(), 4);
    }

    #[test]
    fn the_last_task_is_woken_even_if_its_poll_was_skipped() {
        let flag = WakeFlag::new();
        let source = Source::default();
        let first = Arc::new(Task::default());
        let second = Arc::new(Task::default());
        assert_eq!(source.poll(&flag, &first, Poll::Pending), Poll::Pending);
        assert_eq!(source.poll(&flag, &second, Poll::Pending), Poll::Pending);
        source.wake();
        assert_eq!(first.0.load(Ordering::SeqCst), 0);
        assert_eq!(second.0.load(Ordering::SeqCst), 1);
    }

    #[test]
    fn a_wake_during_a_poll_is_not_lost() {
        let flag = WakeFlag::new();
        let task = Arc::new(Task::default());
        let waker = Waker::from(task.clone());
        let mut cx = Context::from_waker(&waker);
        let pending: Poll<()> = flag.poll(&mut cx, |cx| {
            cx.waker().wake_by_ref();
            Poll::Pending
        });
        assert_eq!(pending, Poll::Pending);
        assert_eq!(flag.poll(&mut cx, |_| Poll::Ready(7)), Poll::Ready(7));
        assert_eq!(task.0.load(Ordering::SeqCst), 1);
    }
}
