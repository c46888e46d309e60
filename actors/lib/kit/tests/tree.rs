//! Tests of shells, tasks and their supervisors.

use jaco_kit::{
    Branch, ChildStatus, Clock, DriverFailed, EffectDriver, Mailbox, Shell, Supervisor, task,
};
use jaco_kit_core::{Core, INBOX_CAPACITY, Mono, Now, Policy, Queued, Restart};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::mpsc;
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, strum::AsRefStr)]
enum Input {
    State(u32),
    Leads,
    Result(u32),
    Sample,
    /// Sets a timer.
    Later,
    /// Makes the driver fail.
    Break,
}

impl Queued for Input {
    fn policy(&self) -> Policy {
        match self {
            Input::State(_) => Policy::State,
            Input::Leads => Policy::Change("leadership"),
            Input::Sample => Policy::Drop,
            Input::Result(_) | Input::Later | Input::Break => Policy::Keep,
        }
    }
}

/// A batch of inputs, empty for the timer, and the epoch of the core that received it.
type Effect = (u32, Vec<Input>);

/// The place at which the core panics: `new`, `step`, `wake`, `deadline` or `perform`.
#[derive(Clone, Default)]
struct Bug(Rc<Cell<&'static str>>);

impl Bug {
    fn pass(&self, place: &str) {
        assert!(self.0.get() != place, "a bug in {place}");
    }
}

struct Echo {
    bug: Bug,
    epoch: u32,
    timer: Option<Mono>,
}

impl Echo {
    fn new(bug: &Bug) -> Echo {
        bug.pass("new");
        Echo { bug: bug.clone(), epoch: 0, timer: None }
    }
}

impl Core for Echo {
    type Input = Input;
    type Effect = Effect;

    fn step(&mut self, now: Now, input: Input) -> Vec<Effect> {
        self.step_all(now, vec![input])
    }

    fn step_all(&mut self, now: Now, inputs: Vec<Input>) -> Vec<Effect> {
        self.bug.pass("step");
        if inputs.contains(&Input::Later) {
            self.timer = Some(now.mono.plus(Duration::from_millis(5)));
        }
        vec![(self.epoch, inputs)]
    }

    fn wake(&mut self, now: Now) -> Vec<Effect> {
        self.bug.pass("wake");
        self.timer.take_if(|at| *at <= now.mono).map(|_| (self.epoch, vec![])).into_iter().collect()
    }

    fn deadline(&self) -> Option<Mono> {
        self.bug.pass("deadline");
        self.timer
    }
}

impl Restart for Echo {
    fn resume(&mut self, _: Now, epoch: u32) {
        self.epoch = epoch;
    }
}

/// The driver of a shell, and the test's means to reach that shell.
#[derive(Clone, Default)]
struct Probe {
    bug: Bug,
    mailbox: Mailbox<Input>,
    effects: Rc<RefCell<Vec<Effect>>>,
}

impl EffectDriver<Effect> for Probe {
    fn perform(&mut self, effect: Effect) -> Result<(), DriverFailed> {
        self.bug.pass("perform");
        if effect.1.contains(&Input::Break) {
            return Err(DriverFailed("the disk is broken".to_owned()));
        }
        self.effects.borrow_mut().push(effect);
        Ok(())
    }
}

impl Probe {
    fn shell(&self, supervisor: &Supervisor, name: &'static str) -> Shell<Echo, Probe> {
        Shell::new(supervisor, (Branch::Control, name), &self.mailbox, self.clone())
    }

    fn restarting(supervisor: &Supervisor, name: &'static str) -> Probe {
        let probe = Probe::default();
        let bug = probe.bug.clone();
        probe.shell(supervisor, name).run_restarting(move || Echo::new(&bug));
        probe
    }

    fn send(&self, inputs: &[Input]) {
        inputs.iter().for_each(|input| self.mailbox.send(*input));
    }

    async fn next(&self) -> Effect {
        until(|| !self.effects.borrow().is_empty()).await;
        self.effects.borrow_mut().remove(0)
    }
}

async fn until(holds: impl Fn() -> bool) {
    let wait = async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), wait).await.expect("the condition comes true");
}

fn status(supervisor: &Supervisor, name: &str) -> Option<ChildStatus> {
    supervisor.children().into_iter().find(|child| child.name == name)
}

async fn explode() {
    tokio::task::yield_now().await;
    panic!("a bug in a task");
}

#[actix::test]
async fn queued_inputs_are_one_batch_and_the_timer_fires_once() {
    let echo = Probe::restarting(&Supervisor::new(Clock::new()), "echo");
    echo.send(&[Input::State(1), Input::Later, Input::State(2)]);
    assert_eq!(echo.next().await, (0, vec![Input::State(2), Input::Later]));
    assert_eq!(echo.next().await, (0, vec![]));
    echo.send(&[Input::Result(1)]);
    assert_eq!(echo.next().await, (0, vec![Input::Result(1)]));
}

#[actix::test]
async fn a_core_that_panics_anywhere_is_rebuilt_and_its_sibling_loses_nothing() {
    for place in ["new", "step", "wake", "deadline", "perform"] {
        let supervisor = Supervisor::new(Clock::new());
        let [broken, sibling] =
            ["broken", "sibling"].map(|name| Probe::restarting(&supervisor, name));
        broken.bug.0.set(place);
        broken.send(&[Input::State(1), Input::Leads]);
        sibling.send(&[Input::Result(1)]);
        let is_down = |child: ChildStatus| child.restarts > 0 && !child.is_running;
        until(|| status(&supervisor, "broken").is_some_and(is_down)).await;
        let failed = status(&supervisor, "broken").unwrap();
        assert_eq!(failed.failure, Some(format!("a bug in {place}")));
        assert_eq!(supervisor.check_health().await, Ok(()));

        broken.effects.borrow_mut().clear();
        broken.bug.0.set("");
        until(|| status(&supervisor, "broken").unwrap().is_running).await;
        let (epoch, inputs) = broken.next().await;
        assert!(epoch > 1 && inputs == [Input::Leads, Input::State(1)], "{epoch} {inputs:?}");
        assert_eq!(sibling.next().await, (0, vec![Input::Result(1)]));
        assert_eq!(status(&supervisor, "sibling").unwrap().restarts, 0);
    }
}

#[actix::test]
async fn a_flood_is_dropped_and_an_overflow_restarts_the_core() {
    let supervisor = Supervisor::new(Clock::new());
    let echo = Probe::restarting(&supervisor, "echo");
    let mailbox = echo.mailbox.clone();
    let flood = move || {
        let mut accepted = 0;
        for _ in 0..3 * INBOX_CAPACITY {
            if mailbox.try_send(Input::Sample) {
                accepted += 1;
            }
        }
        accepted
    };
    assert_eq!(std::thread::spawn(flood).join().unwrap(), INBOX_CAPACITY);
    assert_eq!(echo.next().await, (0, vec![Input::Sample; INBOX_CAPACITY]));

    echo.send(&vec![Input::Result(1); 3 * INBOX_CAPACITY]);
    echo.send(&[Input::State(7)]);
    assert_eq!(echo.next().await, (1, vec![Input::State(7)]));
    let child = status(&supervisor, "echo").unwrap();
    assert_eq!(child.failure.as_deref(), Some("its mailbox overflowed"));
    assert_eq!(child.mailbox.unwrap().peak, 2 * INBOX_CAPACITY);
}

#[actix::test]
async fn a_failure_of_an_essential_core_ends_the_daemon() {
    for (place, exit_code, is_healthy) in [("step", 70, false), ("", 74, true)] {
        let supervisor = Supervisor::new(Clock::new());
        let raft = Probe::default();
        raft.shell(&supervisor, "raft").run_essential(Echo::new(&raft.bug));
        raft.bug.0.set(place);
        raft.send(&[Input::Break]);
        assert_eq!(supervisor.ended().await, exit_code);
        assert!(!raft.mailbox.try_send(Input::Result(1)));
        // After a failed write, the daemon may serve on until the disk has space again.
        assert_eq!(supervisor.check_health().await.is_ok(), is_healthy);
    }
}

#[actix::test]
async fn a_panic_in_an_essential_task_an_operation_or_a_thread_ends_the_daemon() {
    let starts: [fn(); 5] = [
        || drop(actix::spawn(task::essential(Branch::Root, "api", explode()))),
        || drop(actix::spawn(task::operation(explode()))),
        || drop(task::thread(Branch::Control, "disk", || panic!("a bug in a thread")).unwrap()),
        || task::event_loop(Branch::Network, "dns", explode).unwrap(),
        || {
            let outer = || async { tokio::spawn(task::operation(explode())).await.unwrap() };
            task::event_loop(Branch::Network, "acme", outer).unwrap();
        },
    ];
    for start in starts {
        let supervisor = Supervisor::new(Clock::new());
        start();
        assert_eq!(supervisor.ended().await, 70);
    }
}

#[actix::test]
async fn a_panic_in_an_attempt_is_the_result_of_its_operation() {
    let supervisor = Supervisor::new(Clock::new());
    let outcome = Rc::new(Cell::new(None));
    let reported = outcome.clone();
    let operation = async move { reported.set(Some(task::attempt(explode()).await)) };
    actix::spawn(task::operation(operation)).await.unwrap();
    assert_eq!(outcome.get(), Some(Err(task::Panicked)));
    assert_eq!(supervisor.check_health().await, Ok(()));
}

#[actix::test]
async fn a_panic_in_an_isolated_task_drops_what_it_owns_and_ends_nothing_else() {
    let supervisor = Supervisor::new(Clock::new());
    let (socket, peer) = tokio::sync::oneshot::channel::<()>();
    let connection = async move {
        let _socket = socket;
        explode().await;
    };
    actix::spawn(task::isolated("connection", connection)).await.unwrap();
    peer.await.unwrap_err();
    assert_eq!(supervisor.check_health().await, Ok(()));
}

#[actix::test]
async fn a_panic_in_an_awaited_task_is_an_error_without_its_message() {
    let supervisor = Supervisor::new(Clock::new());
    assert_eq!(actix::spawn(task::awaited("sum", async { 1 + 1 })).await.unwrap(), 2);
    let start = task::awaited("start", async { panic!("the password is hunter2") });
    let error = actix::spawn(start).await.unwrap_err().to_string();
    assert!(error.contains(&task::Panicked.to_string()) && !error.contains("hunter2"), "{error}");
    assert_eq!(supervisor.check_health().await, Ok(()));
}

#[test]
fn an_isolated_task_is_stored_in_place_and_only_once() {
    let task = || async {
        let buffer = [0_u8; 4_096];
        std::future::ready(()).await;
        std::hint::black_box(&buffer);
    };
    let added = size_of_val(&task::isolated("request", task())) - size_of_val(&task());
    assert!(added <= 32, "{added}");
}

#[actix::test]
async fn a_restarting_task_begins_again_and_leaves_the_tree_when_it_returns() {
    let supervisor = Supervisor::new(Clock::new());
    let runs = Rc::new(Cell::new(0));
    let may_end = Rc::new(Cell::new(false));
    let ends = may_end.clone();
    let sampler = actix::spawn(task::restarting(Branch::Node, "sampler", move || {
        let run = runs.replace(runs.get() + 1);
        let ends = ends.clone();
        async move {
            task::blocking(move || assert!(run > 0, "a bug in the first run")).await;
            until(|| ends.get()).await;
        }
    }));
    actix::spawn(task::isolated("connection", explode())).await.unwrap();
    until(|| status(&supervisor, "sampler").is_some_and(|child| child.restarts == 1)).await;
    let failure = status(&supervisor, "sampler").unwrap().failure;
    assert_eq!(failure.as_deref(), Some("a bug in the first run"));
    may_end.set(true);
    sampler.await.unwrap();
    assert_eq!((supervisor.children(), supervisor.check_health().await), (vec![], Ok(())));
}

#[actix::test]
async fn a_blocked_event_loop_fails_the_health_check() {
    let supervisor = Supervisor::new(Clock::new());
    let (release, released) = mpsc::channel::<()>();
    let (block, blocked) = mpsc::channel();
    task::event_loop(Branch::Network, "dns", || async move {
        block.send(()).unwrap();
        released.recv().unwrap_err();
    })
    .unwrap();
    blocked.recv().unwrap();
    let problem = supervisor.check_health().await.unwrap_err();
    assert_eq!(problem, "the thread of dns does not respond");
    drop(release);
    until(|| supervisor.children().is_empty()).await;
    assert_eq!(supervisor.check_health().await, Ok(()));
}
