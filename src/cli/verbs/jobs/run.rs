//! `jaco run`: runs a command in a new container that has the settings of a service.

use super::exec::attached::{End, Signals, Terminal, relay};
use super::exec::{conclude, environment};
use crate::connect::client::Client;
use crate::connect::reconnect::warn;
use crate::connect::stdio::Input;
use crate::output::{notice, one_line, show};
use crate::project::Project;
use crate::project::upload;
use crate::verbs::data::at::{At, check_target, flag_of_past};
use crate::wait::progress::parse_timeout;
use crate::wait::runs;
use crate::wait::{Pace, Waiter};
use crate::{Failure, Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use futures_util::future::maybe_done;
use jaco_endpoints::view::{RunRequest, RunView};
use jaco_endpoints::{
    AttachQuery, AttachRequest, AttachRun, CancelRun, Exec, ExecRequest, GetRun, ListDeployments,
    SessionQuery, StartRun,
};
use jaco_model::exit::Exit;
use jaco_model::{ErrorCode, Fault};
use std::pin::pin;
use std::time::Duration;
use tokio::time::timeout;

/// The time for which `--detach` waits to learn the node.
const PLACEMENT_WAIT: Duration = Duration::from_secs(2);
/// The time to learn whether a command has ended by itself.
const RESULT_WAIT: Duration = Duration::from_secs(2);
/// The longest wait for a cancellation, which usually follows Ctrl-C.
const CANCEL_WAIT: Duration = Duration::from_secs(5);

/// run a one-off command in a new container of a service
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "run")]
pub(crate) struct Run {
    /// run in the background, and print the id of the run
    #[argh(switch, short = 'd')]
    detach: bool,
    /// use this entrypoint, and drop the service's own command
    #[argh(option, arg_name = "COMMAND")]
    entrypoint: Option<String>,
    /// run as this user, given as a name or id with an optional :GROUP
    #[argh(option, short = 'u', arg_name = "USER")]
    user: Option<String>,
    /// run in this directory
    #[argh(option, short = 'w', arg_name = "DIR")]
    workdir: Option<String>,
    /// set an environment variable; NAME alone passes its value from your shell; may be repeated
    #[argh(option, short = 'e', arg_name = "NAME=VALUE")]
    env: Vec<String>,
    /// run this image instead of the service's
    #[argh(option, arg_name = "IMAGE")]
    image: Option<String>,
    /// run on a clone of the retired or diverged copy with this number, without a network
    #[argh(option, arg_name = "N")]
    copy: Option<u32>,
    /// run on the files of the backup with this id, or of the last one before a time or an age such
    /// as 3h, without a network; PostgreSQL is started first, with `every` at that very second,
    /// unless you pass --entrypoint
    #[argh(option, arg_name = "TIME_OR_ID")]
    at: Option<String>,
    /// with --at, read this backup target, or @local, instead of the service's own
    #[argh(option, arg_name = "TARGET")]
    target: Option<String>,
    /// with --copy or --at, use the data of the replica with this number, counted from 0
    #[argh(option, arg_name = "N")]
    index: Option<u32>,
    /// run on this node
    #[argh(option, arg_name = "NODE")]
    node: Option<String>,
    /// stop the run after this time, such as 30m
    #[argh(option, arg_name = "DURATION")]
    timeout: Option<String>,
    /// do not give the command a terminal
    #[argh(switch, short = 'T')]
    no_tty: bool,
    /// give the command no input and no terminal; the same as --interactive=false
    #[argh(switch)]
    no_input: bool,
    /// not needed; the command gets your input unless you pass -d
    #[argh(switch, short = 'i')]
    #[expect(dead_code, reason = "a habit from Compose")]
    interactive: bool,
    /// not needed; the command gets a terminal if you run jaco in one
    #[argh(switch, short = 't')]
    #[expect(dead_code, reason = "a habit from Compose")]
    tty: bool,
    /// not needed; the container is always removed, and its log is kept
    #[argh(switch)]
    #[expect(dead_code, reason = "a habit from Compose")]
    rm: bool,
    /// not needed; other services are never started
    #[argh(switch)]
    #[expect(dead_code, reason = "a habit from Compose")]
    no_deps: bool,
    /// a service such as web or shop/web; all words after it belong to the command
    #[argh(positional, arg_name = "SERVICE")]
    service: String,
    /// the program and its arguments (default: the service's command)
    #[argh(positional, arg_name = "COMMAND")]
    command: Vec<String>,
}

impl Run {
    /// Checks the flags. The request has the service as it was typed.
    fn request(self, has_terminal: bool) -> Result<RunRequest, Failure> {
        let limit = self.timeout.as_deref().map(parse_timeout).transpose()?;
        let variables = environment(self.env)?;
        let variables = variables.iter().filter_map(|variable| variable.split_once('='));
        Ok(RunRequest {
            service: self.service,
            command: self.command,
            entrypoint: self.entrypoint.as_deref().map(split_entrypoint).transpose()?,
            user: self.user,
            working_dir: self.workdir,
            environment: variables.map(|(name, value)| (name.into(), value.into())).collect(),
            image: self.image,
            node: self.node,
            timeout_seconds: limit
                .map(|limit| limit.0.div_ceil(1_000))
                .filter(|seconds| *seconds > 0),
            tty: has_terminal && !self.no_tty && !self.detach,
            attach: !self.detach,
            project: None,
        })
    }
}

pub(crate) fn run(globals: &Globals, verb: Run) -> Outcome {
    conclude(globals, |client| {
        let input = Input::choose(verb.no_input);
        check_target(verb.target.as_deref(), verb.at.as_deref())?;
        if let Some(flag) = flag_of_past(verb.copy, verb.at.as_deref())? {
            return run_on_past(globals, client, verb, flag, input);
        }
        if verb.index.is_some() {
            return Err(Failure::usage("--index needs --copy or --at"));
        }
        let mut body = verb.request(input.terminal_size().is_some())?;
        let name;
        (name, body.service) = resolve(globals, client, &body.service)?;
        let attaches = body.attach.then_some(body.tty);
        let run = start(globals, client, StartRun { name, body })?;
        match attaches {
            Some(has_terminal) => {
                client.block_on(attached(globals, client, &run, input, has_terminal))
            }
            None => client.block_on(detached(globals, client, run)),
        }
    })
}

/// The command is a session and no run: it has no record or log, and ends with its client.
fn run_on_past(
    globals: &Globals,
    client: &Client,
    verb: Run,
    flag: &str,
    input: Input,
) -> Result<u8, Failure> {
    if verb.detach || verb.image.is_some() || verb.timeout.is_some() {
        return Err(Failure::usage(format!(
            "{flag} does not work with --detach, --image or --timeout"
        )));
    }
    let at = At::resolve(client, verb.at.as_deref())?;
    let (deployment, service) = resolve(globals, client, &verb.service)?;
    let query = SessionQuery {
        target: format!("{deployment}/{service}"),
        index: verb.index,
        copy: verb.copy,
        backup: at.id,
        at: at.time,
        backup_target: verb.target,
        cluster_time: at.is_cluster_time,
        node: verb.node,
        ready: false,
    };
    let body = ExecRequest {
        command: verb.command,
        entrypoint: verb.entrypoint.as_deref().map(split_entrypoint).transpose()?,
        terminal: if verb.no_tty { None } else { input.terminal_size() },
        user: verb.user,
        working_dir: verb.workdir,
        environment: environment(verb.env)?,
        ..ExecRequest::default()
    };
    super::exec::attached::run(globals, client, Exec { query, body }, input)
}

fn split_entrypoint(line: &str) -> Result<Vec<String>, Failure> {
    let split = jaco_manifest::split_command(line)
        .map_err(|cause| Failure::usage(format!("--entrypoint: {cause}")))?;
    split.warning.iter().for_each(|warning| warn(&format!("--entrypoint: {warning}")));
    Ok(split.words)
}

/// Returns the deployment and the service. A deployment with one service stands for that service.
fn resolve(globals: &Globals, client: &Client, word: &str) -> Result<(String, String), Failure> {
    if let Some((deployment, service)) = word.split_once('/') {
        return Ok((deployment.to_owned(), service.to_owned()));
    }
    let has = |names: &[String]| names.iter().any(|name| name == word);
    if let Some(project) = Project::find(globals, client)?
        && (project.is_selected || has(&project.services) || !has(&project.deployments))
    {
        return Ok((project.name, word.to_owned()));
    }
    let deployment =
        client.call(ListDeployments {})?.into_iter().find(|deployment| deployment.name == word);
    let message = match deployment.as_ref().map(|deployment| deployment.services.as_slice()) {
        Some([only]) => return Ok((word.to_owned(), only.clone())),
        Some([]) => format!("{word} has no services"),
        Some(services) => format!("name one of the services of {word}: {}", services.join(", ")),
        None => format!("{word} is no deployment, and this is not the directory of a project"),
    };
    let hint = "write DEPLOYMENT/SERVICE; --image runs another image with that service's settings";
    Err(Fault::new(ErrorCode::Usage, message).with("hint", hint).into())
}

/// Creates the run. As in an apply, the image of `--image` may come from the caller's engine.
fn start(globals: &Globals, client: &Client, mut call: StartRun) -> Result<RunView, Failure> {
    if let Some(image) = &call.body.image {
        let project = call.body.project.insert(Default::default());
        upload::describe_images(client, project, &[image.as_str()].into());
    }
    loop {
        let failure = match client.call(call.clone()) {
            Ok(run) => return Ok(run),
            Err(failure) => failure,
        };
        upload::missing_image(globals, client, call.body.project.as_mut(), failure)?;
    }
}

fn announce(globals: &Globals, started: &RunView) {
    let RunView { run, revision, image, warnings, .. } = started;
    notice(globals, &format!("Run {run} of revision {revision}, image {image}"));
    for warning in warnings {
        notice(globals, &format!("warning: {}", one_line(&warning.message)));
    }
}

async fn detached(globals: &Globals, client: &Client, mut run: RunView) -> Result<u8, Failure> {
    announce(globals, &run);
    let warnings = std::mem::take(&mut run.warnings);
    let is_placed = |run: &RunView| run.instance.is_some();
    // The run exists whatever the wait finds, so its id is printed in any case.
    let _ = timeout(PLACEMENT_WAIT, runs::watch(globals, client, &mut run, is_placed)).await;
    run.warnings = warnings;
    show(globals, &run, || format!("{}\n", run.run));
    if run.ended && !is_placed(&run) { Err(runs::fault(&run).into()) } else { Ok(0) }
}

/// Returns the exit code of the command, or that of the signal which has canceled it.
async fn attached(
    globals: &Globals,
    client: &Client,
    run: &RunView,
    input: Input,
    has_terminal: bool,
) -> Result<u8, Failure> {
    // After an earlier signal nothing attaches, so the command never starts.
    let mut signals = Signals::catch()?;
    announce(globals, run);
    let id = &run.run;
    let mut canceled = pin!(maybe_done(cancel(client, id)));
    let size = if has_terminal { input.terminal_size() } else { None };
    let body = AttachRequest { terminal: size };
    let open = client.duplex(AttachRun { query: AttachQuery { run: id.clone() }, body });
    let terminal = if has_terminal { Terminal::RawOnceStarted } else { Terminal::Unused };
    let end = tokio::select! {
        biased;
        (_, code) = signals.next() => Ok(End::Signalled { code, exit: None }),
        opened = open => match opened {
            Ok(session) => {
                let canceled = canceled.as_mut();
                match relay(globals, session, input, terminal, &mut signals, canceled).await {
                    // A closed terminal can fail a read before its SIGHUP arrives. The node then
                    // hangs the run up, and a cancellation would overtake that.
                    Err(failure) if has_terminal => Ok(End::Cut(failure)),
                    end => end,
                }
            }
            Err(failure) => Err(failure),
        },
    };
    let outcome = match end {
        Ok(End::Exited(code)) => {
            if i64::from(code) == Exit::KILLED
                && let Ok(Ok(Some(cause))) = timeout(RESULT_WAIT, cause_of_kill(client, id)).await
            {
                notice(globals, &format!("{id}: {}", one_line(&cause)));
            }
            let run = timeout(RESULT_WAIT, client.request(GetRun { id: id.clone() })).await;
            return run.ok().and_then(Result::ok).map_or(Ok(code), |run| check_stop(&run, code));
        }
        Ok(End::Cut(failure)) => return Err(explain_cut(failure, id, has_terminal)),
        Ok(End::Signalled { code, .. }) => Ok(code),
        // Nothing would read the output, as after `jaco run web yes | head`.
        Err(failure) => Err(failure),
    };
    canceled.await;
    outcome
}

/// Waits for the node's report on a run that SIGKILL has ended, and returns its words for that exit.
pub(crate) async fn cause_of_kill(client: &Client, id: &str) -> Result<Option<String>, Failure> {
    let mut waiter = Waiter::without_deadline(Pace::every_ms(100));
    loop {
        let outcome = client.request(GetRun { id: id.to_owned() }).await;
        if let Some(run) = waiter.answer(outcome)? {
            match run.code.as_deref() {
                Some(code) if code == ErrorCode::ContainerExited.as_str() => return Ok(run.message),
                None if !run.ended => {}
                Some(_) | None => return Ok(None),
            }
        }
        waiter.pause().await;
    }
}

/// Fails if JACO has stopped the run, because a program may answer SIGTERM with exit code 0.
fn check_stop(run: &RunView, exit_code: u8) -> Result<u8, Failure> {
    let causes = [ErrorCode::RunCanceled, ErrorCode::DeadlineExceeded];
    let Some(cause) = causes.into_iter().find(|cause| run.code.as_deref() == Some(cause.as_str()))
    else {
        return Ok(exit_code);
    };
    let reason = run.message.as_deref().unwrap_or_default();
    let fault = Fault::new(cause, format!("run {} was stopped: {reason}", run.run));
    match exit_code {
        0 => Err(fault.into()),
        code => Err(fault.with_exit_status(code).into()),
    }
}

/// Cancels the run, and warns if it may go on.
async fn cancel(client: &Client, id: &str) {
    let cause = match timeout(CANCEL_WAIT, client.request(CancelRun { id: id.to_owned() })).await {
        Ok(Ok(_)) => return,
        Ok(Err(failure)) => failure.fault().map(|fault| fault.message.clone()).unwrap_or_default(),
        Err(_) => format!("{} does not answer", client.server()),
    };
    warn(&format!("the run may go on: {cause}; stop it with `jaco job cancel {id}`"));
}

/// Adds to the failure of a session what it means for the run.
fn explain_cut(failure: Failure, id: &str, has_terminal: bool) -> Failure {
    use ErrorCode::{Canceled, NodeUnreachable, TokenExpired, TokenRevoked, Unreachable};
    let is_lost = |fault: &&Fault| {
        let lost = [Unreachable, NodeUnreachable, Canceled, TokenRevoked, TokenExpired];
        (lost.contains(&fault.code) || fault.engine_operation() == Some("wait"))
            && !fault.is_before_start()
    };
    let Some(fault) = failure.fault().filter(is_lost) else { return failure };
    if has_terminal {
        let message = format!("{}; the run is hung up with its terminal", fault.message);
        let hint = format!("`jaco job logs {id}` has its output; with -T, a run goes on");
        return Fault { message, ..fault.clone() }.with("hint", hint).into();
    }
    let fate = "the output is incomplete, and the run may go on; it fails if piped input was cut";
    let message = format!("{}; {fate}", fault.message);
    let hint = format!("`jaco job logs -f {id}` follows it, and `jaco job cancel {id}` ends it");
    Fault { message, ..fault.clone() }.with("hint", hint).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(args: &[&str], has_terminal: bool) -> Result<RunRequest, Failure> {
        Run::from_args(&["run"], args).unwrap().request(has_terminal)
    }

    #[test]
    fn flags_become_the_request() {
        let flags = ["--entrypoint", "sh -c 'a b'", "-e", "A=1", "-e", "A=b=c", "-e", "B="];
        let rest = ["--timeout", "1500ms", "--", "web", "-x"];
        let made = request(&[&flags[..], &rest].concat(), false).unwrap();
        assert_eq!(made.entrypoint.unwrap(), ["sh", "-c", "a b"]);
        assert_eq!(made.environment, [("A".into(), "b=c".into()), ("B".into(), "".into())].into());
        assert_eq!((made.timeout_seconds, made.command), (Some(2), vec!["-x".to_owned()]));
        let cleared = request(&["--entrypoint", "", "--timeout", "0", "web"], false).unwrap();
        assert_eq!((cleared.entrypoint, cleared.timeout_seconds), (Some(Vec::new()), None));
        for bad in [["--entrypoint", "sh 'a"], ["--timeout", "soon"], ["-e", "=1"]] {
            let failure = request(&[bad[0], bad[1], "web"], false).unwrap_err();
            assert!(failure.is(ErrorCode::Usage), "{bad:?}");
        }
    }

    #[test]
    fn only_an_attached_run_on_a_terminal_has_one() {
        for (flag, has_terminal, tty, attach) in [
            ("--rm", true, true, true),
            ("-t", false, false, true),
            ("-T", true, false, true),
            ("-d", true, false, false),
        ] {
            let made = request(&[flag, "web"], has_terminal).unwrap();
            assert_eq!((made.tty, made.attach), (tty, attach), "{flag}");
        }
    }

    #[test]
    fn a_run_that_was_stopped_never_exits_with_0() {
        let exit = |cause: &str, code| {
            let run = RunView { code: Some(cause.into()), ..RunView::default() };
            check_stop(&run, code).map_err(|failure| {
                let failure = crate::verbs::jobs::exec::with_exit_code(failure);
                failure.fault().unwrap().detail("exit_status").unwrap().to_owned()
            })
        };
        assert_eq!(exit("container_exited", 3), Ok(3));
        assert_eq!(exit("run_canceled", 0), Err("125".to_owned()));
        assert_eq!(exit("deadline_exceeded", 143), Err("143".to_owned()));
    }

    #[test]
    fn only_a_lost_connection_says_that_the_run_goes_on() {
        let hint = |fault: Fault| {
            let failure = explain_cut(fault.into(), "shop-web.run7", false);
            failure.fault().unwrap().detail("hint").map(str::to_owned)
        };
        let lost = Fault::new(ErrorCode::Unreachable, "lost");
        assert!(hint(lost.clone()).unwrap().contains("jaco job cancel shop-web.run7"));
        assert!(hint(Fault::new(ErrorCode::DockerError, "broke").with("op", "wait")).is_some());
        let hung_up = explain_cut(lost.clone().into(), "shop-web.run7", true);
        assert!(hung_up.fault().unwrap().message.contains("hung up"));
        assert_eq!(hint(lost.with("outcome", "not_started")), None);
        assert_eq!(hint(Fault::new(ErrorCode::RunCanceled, "canceled")), None);
    }
}
