//! Tests of the shell: effect order, batching, the timer, the mailbox bound and rebuilding.

use jaco_kit::{
    Clock, DriverFailed, EffectDriver, MAILBOX_CAPACITY, Mailbox, Shell, StopPolicy, Supervisor,
};
use jaco_kit_core::{Core, Mono, Now};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::mpsc;
use std::time::Duration;

/// Emits two effects per input and a third after a delay. Also emits the size of a batch.
#[derive(Debug, Default)]
struct Echo {
    later: Option<(Mono, u32)>,
}

impl Core for Echo {
    type Input = u32;
    type Effect = u32;

    fn step(&mut self, now: Now, input: u32) -> Vec<u32> {
        self.later = Some((now.mono.plus(Duration::from_millis(20)), input + 100));
        vec![input, input + 1]
    }

    fn step_all(&mut self, now: Now, inputs: Vec<u32>) -> Vec<u32> {
        let several = u32::try_from(inputs.len()).ok().filter(|count| *count > 1);
        let each = inputs.into_iter().flat_map(|input| self.step(now, input));
        several.map(|count| 1_000 + count).into_iter().chain(each).collect()
    }

    fn wake(&mut self, now: Now) -> Vec<u32> {
        let due = self.later.take_if(|(at, _)| *at <= now.mono);
        due.map(|(_, number)| number).into_iter().collect()
    }

    fn deadline(&self) -> Option<Mono> {
        self.later.map(|(at, _)| at)
    }
}

/// Collects effects and fails on 13.
struct Collect(Rc<RefCell<Vec<u32>>>);

impl EffectDriver<u32> for Collect {
    fn perform(&mut self, effect: u32) -> Result<(), DriverFailed> {
        if effect == 13 {
            return Err(DriverFailed("thirteen".to_owned()));
        }
        self.0.borrow_mut().push(effect);
        Ok(())
    }
}

fn start(supervisor: &Supervisor, seen: &Rc<RefCell<Vec<u32>>>) -> Mailbox<u32> {
    let mailbox = Mailbox::default();
    Shell::new("echo", Echo::default(), Collect(seen.clone()), supervisor).spawn(&mailbox);
    mailbox
}

async fn until(seen: &Rc<RefCell<Vec<u32>>>, count: usize) {
    while seen.borrow().len() < count {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[actix::test]
async fn queued_inputs_are_passed_as_one_batch() {
    let supervisor = Supervisor::new(Clock::new());
    let seen = Rc::default();
    let shell = start(&supervisor, &seen);
    for input in [1, 3, 5] {
        shell.send(input);
    }
    until(&seen, 8).await;
    assert_eq!(*seen.borrow(), [1_003, 1, 2, 3, 4, 5, 6, 105]);
}

#[actix::test]
async fn effects_run_in_order_and_the_timer_fires_once() {
    let supervisor = Supervisor::new(Clock::new());
    let seen = Rc::default();
    let shell = start(&supervisor, &seen);
    shell.send(1);
    until(&seen, 2).await;
    assert_eq!(*seen.borrow(), [1, 2]);
    until(&seen, 3).await;
    shell.send(5);
    until(&seen, 5).await;
    assert_eq!(*seen.borrow(), [1, 2, 101, 5, 6]);
    assert!(supervisor.recorder().tail().contains("echo"));
}

#[actix::test]
async fn a_broken_driver_stops_the_shell_and_the_factory_builds_a_new_one() {
    let supervisor = Supervisor::new(Clock::new());
    let seen: Rc<RefCell<Vec<u32>>> = Rc::default();
    let (mailbox, is_rebuilt) = (start(&supervisor, &seen), Rc::new(Cell::new(false)));
    let factory = {
        let (supervisor, seen) = (supervisor.clone(), seen.clone());
        let (mailbox, is_rebuilt) = (mailbox.clone(), is_rebuilt.clone());
        move || {
            Shell::new("echo", Echo::default(), Collect(seen.clone()), &supervisor).spawn(&mailbox);
            is_rebuilt.set(true);
        }
    };
    supervisor.supervise("echo", StopPolicy::Rebuild(Box::new(factory)));

    mailbox.send(12);
    while !is_rebuilt.get() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    mailbox.send(20);
    until(&seen, 3).await;
    assert_eq!(seen.borrow()[..3], [12, 20, 21], "nothing after the broken effect ran");
}

#[actix::test]
async fn a_full_mailbox_drops_only_what_may_be_dropped() {
    let seen = Rc::default();
    let mailbox = start(&Supervisor::new(Clock::new()), &seen);
    let accepted = (0..3 * MAILBOX_CAPACITY).filter(|_| mailbox.clone().try_send(20)).count();
    assert_eq!(accepted, MAILBOX_CAPACITY);
    // The shell's own thread is never blocked.
    (0..2 * MAILBOX_CAPACITY).for_each(|_| mailbox.send(30));
    until(&seen, 6 * MAILBOX_CAPACITY).await;
    let count = |input| seen.borrow().iter().filter(|seen| **seen == input).count();
    assert_eq!((count(20), count(30)), (MAILBOX_CAPACITY, 2 * MAILBOX_CAPACITY));
    assert!(mailbox.try_send(20), "there is room again");
}

#[actix::test]
async fn another_thread_waits_for_room_and_loses_nothing() {
    let seen = Rc::default();
    let mailbox = start(&Supervisor::new(Clock::new()), &seen);
    let (progress, sent) = mpsc::channel();
    std::thread::spawn(move || {
        for _ in 0..3 * MAILBOX_CAPACITY {
            mailbox.send(30);
            progress.send(()).unwrap();
        }
    });
    // The shell cannot run while this thread blocks.
    assert_eq!(sent.iter().take(2 * MAILBOX_CAPACITY).count(), 2 * MAILBOX_CAPACITY);
    sent.recv_timeout(Duration::from_millis(100)).expect_err("the sender waits");
    while seen.borrow().iter().filter(|seen| **seen == 30).count() < 3 * MAILBOX_CAPACITY {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
