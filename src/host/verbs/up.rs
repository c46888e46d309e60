//! `jaco up`: applies a project and follows its logs in the foreground. It embeds a daemon if this
//! host is not a cluster member.

mod embedded;

use embedded::Embedded;
use jaco_cli::exports::age_keys::AgeKeys;
use jaco_cli::exports::client::Client;
use jaco_cli::exports::input_flags::InputFlags;
use jaco_cli::exports::manifest::{Checked, load_valid};
use jaco_cli::exports::notices::Notices;
use jaco_cli::exports::output::{notice, print};
use jaco_cli::exports::progress::{parse_timeout, reach, wait_for};
use jaco_cli::exports::server::Server;
use jaco_cli::exports::wait::{Pace, Waiter};
use jaco_cli::exports::{addresses, build, log_stream, origin, upload};
use jaco_cli::host::Up;
use jaco_cli::{Failure, Globals, Outcome};
use jaco_endpoints::view::{AppliedView, ApplyRequest, LogLine, NodeState, WaitFor};
use jaco_endpoints::{DeleteDeployment, GetCluster, GetHistory, LogsRequest};
use jaco_model::{ErrorCode, Fault, Millis};
use sha2::{Digest, Sha256};
use std::io;
use std::path::{Path, PathBuf};

/// Maximum wait for the removal of the containers on exit.
const STOP_TIMEOUT: Millis = Millis::secs(300);

pub(crate) fn run(globals: &Globals, verb: &Up) -> Outcome {
    let path = verb.path.clone().or_else(|| globals.project.path.clone());
    let age_keys = AgeKeys::of_flag(verb.age_key_file.as_ref());
    let checked = load_valid(globals, &InputFlags { path, age_keys, ..globals.project.clone() })?;
    let client = Client::new(globals)?;
    jaco_cli::exports::verbs::apply::confirm_routes(globals, &client, &checked)?;
    let dir = state_dir(verb, &checked.loaded.compose_dir)?;
    let built =
        if verb.build { build::all(globals, &client, &checked)? } else { build::Built::default() };
    let session = Session { verb, dir, checked, built };
    if has_member(&client)? {
        return session.run_in_cluster(globals, &client);
    }
    session.run_embedded(globals)
}

/// Returns true if a cluster member runs on this host. A second member would overwrite its firewall
/// rules.
fn has_member(client: &Client) -> Result<bool, Failure> {
    match client.call_once(GetCluster {}) {
        Ok(cluster) => Ok(cluster.initialized),
        Err(failure) if failure.is(ErrorCode::Unreachable) => Ok(false),
        Err(failure) => Err(failure),
    }
}

/// One run of `jaco up`, from the apply to the cleanup.
struct Session<'a> {
    verb: &'a Up,
    /// The state directory.
    dir: PathBuf,
    checked: Checked,
    built: build::Built,
}

impl Session<'_> {
    /// Runs the project on an embedded daemon.
    fn run_embedded(&self, globals: &Globals) -> Outcome {
        if self.verb.fresh {
            clear_state(&self.dir)?;
        }
        let config = embedded::config(&self.dir)?;
        let socket = config.unix_socket.clone();
        let daemon = Embedded::start(config)?;
        notice(globals, &format!("Socket: {} (jaco --socket {0} …)", socket.display()));
        notice(globals, "One node: no mesh; the firewall isolates the networks.");
        let globals = globals.with_server(Server::Socket(socket));
        let client = Client::new(&globals)?;
        client.take_sigterm_as_interrupt();
        let run = || {
            wait_for_engine(&client)?;
            let applied = self.apply(&globals, &client)?;
            self.watch_until_interrupt(&globals, &client, applied.revision)
        };
        let outcome = run();
        // Clean up after a failure too, and before the daemon stops.
        let removed = self.clean_up(&globals, &client);
        daemon.stop();
        removed.and(outcome)
    }

    /// Runs the project in the cluster that this host belongs to.
    fn run_in_cluster(&self, globals: &Globals, client: &Client) -> Outcome {
        let name = &self.checked.documents.name;
        let ownership = OwnershipFile::of(&self.dir);
        if let Some(applied_at) = last_applied_at(client, name)? {
            if !ownership.is(&applied_at) {
                let message = format!("{name} runs in this host's cluster already");
                return Err(Fault::new(ErrorCode::AlreadyExists, message)
                    .with_deployment(name)
                    .with("hint", "`jaco apply` changes it; `jaco up` would remove it at the end")
                    .into());
            }
            if self.verb.fresh {
                remove(globals, client, name)?;
            }
        }
        notice(globals, &format!("Runs in this host's cluster, through {}", client.server()));
        client.take_sigterm_as_interrupt();
        let run = || {
            let applied = self.apply(globals, client)?;
            if let Some(applied_at) = last_applied_at(client, name)? {
                ownership.write(&applied_at)?;
            }
            self.watch_until_interrupt(globals, client, applied.revision)
        };
        let outcome = run();
        self.clean_up(globals, client).and(outcome)
    }

    fn apply(&self, globals: &Globals, client: &Client) -> Result<AppliedView, Failure> {
        let volumes =
            upload::volume_choice([self.verb.adopt_volumes, self.verb.new_volumes, false])?;
        let mut documents = upload::project(client, &self.checked, volumes)?;
        self.built.add_to(&mut documents);
        let request = ApplyRequest {
            documents,
            origin: origin::of(&self.checked.loaded.compose_dir),
            ..ApplyRequest::default()
        };
        let (applied, headline) = jaco_cli::exports::verbs::apply::send(
            globals,
            client,
            &self.checked,
            request,
            build::WhenMissing::of_flag(self.verb.no_build),
            parse_timeout("10m")?,
            &mut Notices::default(),
        )?;
        notice(globals, &headline);
        Ok(applied)
    }

    /// Follows the rollout, then the logs until Ctrl-C.
    fn watch_until_interrupt(&self, globals: &Globals, client: &Client, revision: u64) -> Outcome {
        let name = &self.checked.documents.name;
        let wanted = wait_for(name, WaitFor::Active, Some(revision), parse_timeout("10m")?);
        match reach(globals, client, &wanted) {
            // Ctrl-C during the rollout is a normal exit.
            Err(Failure::Silent(_)) => return Ok(()),
            other => other?,
        }
        addresses::print(globals, client, name);
        let effect = if self.verb.keep {
            "leaves the containers running"
        } else {
            "stops and removes the containers"
        };
        notice(globals, &format!("Following the logs; Ctrl-C {effect}."));
        client.until_interrupted(follow_logs(globals, client, name)).unwrap_or(Ok(()))
    }

    fn clean_up(&self, globals: &Globals, client: &Client) -> Result<(), Failure> {
        if self.verb.keep {
            return Ok(());
        }
        remove(globals, client, &self.checked.documents.name)
    }
}

/// Returns the time of a deployment's last apply, or `None` if it does not exist.
fn last_applied_at(client: &Client, name: &str) -> Result<Option<String>, Failure> {
    match client.call(GetHistory { name: name.to_owned() }) {
        Ok(revisions) => Ok(revisions.into_iter().next().map(|newest| newest.applied_at)),
        Err(failure) if failure.is(ErrorCode::DeploymentNotFound) => Ok(None),
        Err(failure) => Err(failure),
    }
}

/// A file with the time of this project's last apply. It identifies a deployment that an earlier
/// `jaco up` left behind (`--keep`, or killed), which may be taken over and removed.
struct OwnershipFile(PathBuf);

impl OwnershipFile {
    fn of(dir: &Path) -> OwnershipFile {
        OwnershipFile(dir.join("applied_at"))
    }

    fn is(&self, applied_at: &str) -> bool {
        std::fs::read_to_string(&self.0).is_ok_and(|known| known == applied_at)
    }

    fn write(&self, applied_at: &str) -> Result<(), Failure> {
        let dir = self.0.parent().unwrap_or(&self.0);
        let written =
            std::fs::create_dir_all(dir).and_then(|()| std::fs::write(&self.0, applied_at));
        written.map_err(|error| Failure::internal(format!("{}: {error}", self.0.display())))
    }
}

async fn follow_logs(globals: &Globals, client: &Client, name: &str) -> Outcome {
    let targets = vec![name.to_owned()];
    let request = LogsRequest { targets, follow: true, tail: Some(20), ..Default::default() };
    let show = |_: &str, line: LogLine| print(&format!("[{}] {}\n", line.replica, line.line));
    log_stream::read(globals, client, request, show).await
}

/// Waits up to 10 s for the node to be ready. The API is up before the engine is connected.
fn wait_for_engine(client: &Client) -> Result<(), Failure> {
    let ready = Waiter::new(Pace::every_ms(100), Millis::secs(10)).until(client, || {
        let nodes = client.call(GetCluster {})?.nodes;
        Ok(nodes.into_iter().find(|node| node.status == NodeState::Ready))
    })?;
    if ready.is_some() {
        return Ok(());
    }
    Err(Fault::new(ErrorCode::DockerError, "the Docker Engine does not answer")
        .with_engine_operation("connect")
        .with("hint", "is Docker running, and may this user use its socket?")
        .into())
}

/// Stops and removes the containers, keeping volumes and state. A second Ctrl-C ends the wait.
fn remove(globals: &Globals, client: &Client, name: &str) -> Result<(), Failure> {
    notice(globals, "Stopping and removing the containers…");
    match client.call(DeleteDeployment { name: name.to_owned(), query: Default::default() }) {
        Ok(_) => {}
        // Nothing was applied, so nothing is left.
        Err(failure) if failure.is(ErrorCode::DeploymentNotFound) => return Ok(()),
        Err(failure) => return Err(failure),
    }
    reach(globals, client, &wait_for(name, WaitFor::Deleted, None, STOP_TIMEOUT))
}

/// Returns the project's state directory, by default `$XDG_STATE_HOME/jaco/up/<directory>`.
fn state_dir(verb: &Up, project: &Path) -> Result<PathBuf, Failure> {
    if let Some(dir) = &verb.data_dir {
        return std::path::absolute(dir).map_err(|error| Failure::usage(error.to_string()));
    }
    let home = || std::env::var("HOME").map(|home| format!("{home}/.local/state"));
    let base = std::env::var("XDG_STATE_HOME").or_else(|_| home()).map_err(|_| {
        Failure::usage("neither XDG_STATE_HOME nor HOME is set; set a directory with --data-dir")
    })?;
    let name = project.file_name().map(|name| name.to_string_lossy().into_owned());
    let name = jaco_model::name::normalise_deployment_name(&name.unwrap_or_default());
    // The digest of the full path distinguishes projects with the same directory name.
    let digest = Sha256::digest(project.as_os_str().as_encoded_bytes());
    let digest = hex::encode(&digest[..4]);
    let name = name.map_or_else(|| digest.clone(), |name| format!("{name}-{digest}"));
    Ok(PathBuf::from(base).join("jaco/up").join(name))
}

/// Deletes the state of an earlier `jaco up`. Its volumes remain in Docker.
fn clear_state(dir: &Path) -> Result<(), Failure> {
    match std::fs::remove_dir_all(dir) {
        Ok(()) => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(Failure::internal(format!("{}: {error}", dir.display()))),
    }
}
