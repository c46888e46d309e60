//! Runs the mesh core together with the driver, as a shell does.
//!
//! `JACO_TEST_MESH` selects the implementation for both hosts (`kernel`) or for each
//! (`userspace,kernel`). The default is `userspace`.

use crate::host::Host;
use jaco_kit::Clock;
use jaco_kit_core::Core;
use jaco_model::NodeId;
use jaco_model::entity::MeshKind;
use jaco_netmesh::{Config, DriverHandle, HelperCommand};
use jaco_netmesh_core::{
    Change, Effect, Input, Installed, Mesh, MeshView, NetmeshCore, PathCondition, Settings,
};
use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{mpsc, watch};

/// UDP port of every tunnel.
pub(crate) const PORT: u16 = 51820;

/// Returns the implementation that `JACO_TEST_MESH` selects for `host`.
pub(crate) fn kind(host: usize) -> MeshKind {
    let text = std::env::var("JACO_TEST_MESH").unwrap_or_else(|_| "userspace".to_owned());
    let kinds: Vec<&str> = text.split(',').collect();
    match kinds[host.min(kinds.len() - 1)] {
        "kernel" => MeshKind::Kernel,
        "userspace" => MeshKind::Userspace,
        other => panic!("JACO_TEST_MESH: unknown tunnel kind {other}"),
    }
}

pub(crate) struct Node {
    pub(crate) handle: DriverHandle,
    set_desired: mpsc::UnboundedSender<Mesh>,
    view: watch::Receiver<Arc<MeshView>>,
    seen: Arc<History>,
}

/// Records of the core's operations.
#[derive(Default)]
struct History {
    /// Rounds of changes since the start.
    rounds: Mutex<Vec<Vec<Change>>>,
    /// The last observation that needed no changes. Cleared when the desired mesh changes.
    settled: Mutex<Option<Installed>>,
}

impl Node {
    /// Starts a node on `host`. Dropping the node stops it but leaves the tunnel up.
    pub(crate) fn start(host: &Host, data_dir: &Path, kind: Option<MeshKind>) -> Node {
        Node::start_with(host, data_dir, kind, std::env::current_exe().unwrap())
    }

    /// Like [`Node::start`], with `program` as the helper.
    pub(crate) fn start_with(
        host: &Host,
        data_dir: &Path,
        kind: Option<MeshKind>,
        program: PathBuf,
    ) -> Node {
        let args = ["helper_process", "--exact", "--nocapture", "--"];
        let config = Config {
            data_dir: data_dir.to_owned(),
            interface: "wg-jaco".to_owned(),
            kind,
            helper: HelperCommand {
                program,
                name: None,
                args: args.into_iter().map(Into::into).collect(),
            },
        };
        let (set_desired, updates) = mpsc::unbounded_channel();
        let (show, view) = watch::channel(Arc::default());
        let seen = Arc::new(History::default());
        let see = seen.clone();
        let handle = host.run(move || async move {
            let (send, inputs) = mpsc::unbounded_channel();
            let deliver = move |input| {
                let _ = send.send(input);
            };
            let handle = DriverHandle::spawn(config, deliver).await.unwrap();
            tokio::task::spawn_local(shell(handle.clone(), inputs, updates, show, see));
            handle
        });
        Node { handle, set_desired, view, seen }
    }

    pub(crate) fn set_desired(&self, mesh: Mesh) {
        *self.seen.settled.lock().unwrap() = None;
        assert!(self.set_desired.send(mesh).is_ok());
    }

    /// Waits until the published status satisfies `condition`.
    #[track_caller]
    pub(crate) fn wait(&self, what: &str, condition: impl Fn(&MeshView) -> bool) {
        let view = self.view.clone();
        let limit = Duration::from_secs(40);
        crate::world::wait(
            what,
            limit,
            || condition(&view.borrow()),
            || format!("{:?}", **view.borrow()),
        );
    }

    /// Waits until the host matches the desired mesh, and returns its configuration.
    #[track_caller]
    pub(crate) fn settled(&self) -> Installed {
        // The repair of a path can follow at any time, so the value is taken when it is seen.
        let found = RefCell::new(None);
        self.wait("all is as wanted", |view| {
            found.replace(self.seen.settled.lock().unwrap().clone());
            view.fault.is_none() && found.borrow().is_some()
        });
        found.take().expect("the wait has ended with it")
    }

    /// Rounds of changes since the start.
    pub(crate) fn rounds(&self) -> Vec<Vec<Change>> {
        self.seen.rounds.lock().unwrap().clone()
    }

    /// Waits until there are `count` paths and all are healthy.
    #[track_caller]
    pub(crate) fn wait_for_paths(&self, count: usize) {
        self.wait("paths are ok", |view| {
            let is_ok = |path: &jaco_netmesh_core::PathView| path.condition == PathCondition::Ok;
            view.fault.is_none() && view.paths.len() == count && view.paths.iter().all(is_ok)
        });
    }
}

async fn shell(
    handle: DriverHandle,
    mut inputs: mpsc::UnboundedReceiver<Input>,
    mut updates: mpsc::UnboundedReceiver<Mesh>,
    show: watch::Sender<Arc<MeshView>>,
    seen: Arc<History>,
) {
    let clock = Clock::new();
    let me = NodeId::new("me");
    let mut core = NetmeshCore::new(Settings { me, port: PORT, mtu: None, seed: 1 });
    loop {
        let wait = core.deadline().map(|at| at.since(clock.mono()));
        let due = async {
            match wait {
                Some(wait) => tokio::time::sleep(wait.max(Duration::from_millis(1))).await,
                None => std::future::pending().await,
            }
        };
        let mut observed = None;
        let effects = tokio::select! {
            Some(input) = inputs.recv() => {
                if let Input::Observed { result: Ok(installed), .. } = &input {
                    observed = Some(installed.clone());
                }
                core.step(clock.now(), input)
            }
            desired = updates.recv() => match desired {
                Some(desired) => {
                    *seen.settled.lock().unwrap() = None;
                    core.set_desired(clock.now(), Some(desired))
                }
                None => return,
            },
            () = due => core.wake(clock.now()),
        };
        if !effects.is_empty() {
            core.check_invariants();
        }
        let mut is_changed = false;
        for effect in &effects {
            if let Effect::Apply { changes, .. } = effect {
                is_changed = true;
                seen.rounds.lock().unwrap().push(changes.clone());
            }
        }
        let mut settled = seen.settled.lock().unwrap();
        if is_changed {
            *settled = None;
        } else if observed.is_some() && is_up_to_date(&effects) {
            *settled = observed;
        }
        drop(settled);
        for effect in effects {
            match effect {
                Effect::PublishStatus(view) => {
                    show.send_replace(view);
                }
                effect => handle.run(effect),
            }
        }
    }
}

/// Returns true if the core did not immediately request another observation.
fn is_up_to_date(effects: &[Effect]) -> bool {
    !effects.iter().any(|effect| matches!(effect, Effect::Observe { .. }))
}
