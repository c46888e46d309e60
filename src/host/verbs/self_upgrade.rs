//! `jaco self-upgrade`: verifies a release, and runs the `install` of its binary.

use super::install::{failure, target};
use crate::install::{self, Gate, Target, version_of};
use jaco_cli::exports::cluster_view::confirm_loss_of_majority;
use jaco_cli::exports::contexts::io_fault;
use jaco_cli::exports::output::{notice, show};
use jaco_cli::exports::release::{Binary, Source, does_not_run};
use jaco_cli::host::SelfUpgrade;
use jaco_cli::{Failure, Globals, Outcome};
use jaco_endpoints::view::ErrorBody;
use jaco_model::{ErrorCode, Fault, level};
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};

const HOST: &str = "this host";

/// The result of `self-upgrade`.
#[derive(Debug, Default, Serialize)]
#[cfg_attr(test, derive(Deserialize))]
pub(crate) struct Upgraded {
    from: String,
    to: String,
    rolled_back: bool,
    /// False if restarting the daemon is left to the operator.
    started: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    way_back: Option<String>,
}

/// The part of the output of `install` that matters here. Any version may have printed it.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Installed {
    started: bool,
    way_back: Option<String>,
}

pub(crate) fn run(globals: &Globals, verb: &SelfUpgrade) -> Outcome {
    let sources = Source::list(verb.file.as_slice(), verb.url.as_slice())?;
    let [source] = sources.as_slice() else {
        return Err(Failure::usage("self-upgrade needs either --file or --url"));
    };
    let present = Target::installed();
    let prefix = verb.prefix.as_ref().unwrap_or(&present.prefix);
    let target = target(&present.root, prefix, present.systemd)?;
    install::refuse_package(&target).map_err(failure)?;
    if !verb.dry_run {
        install::require_root().map_err(failure)?;
    }
    let binary = Binary::verified(globals, source, verb.sha256.as_slice())?;
    binary.check_processor(HOST, std::env::consts::ARCH)?;
    let from = version_of(&target.binary()).unwrap_or_else(|_| jaco_release::VERSION.to_owned());
    let check_age = |printed| {
        if verb.allow_downgrade { Ok(()) } else { binary.refuse_downgrade(printed, HOST, &from) }
    };
    check_age(None)?;
    let to = binary.version.as_ref().map(ToString::to_string).unwrap_or_default();
    let mut result = Upgraded { from: from.clone(), to, ..Upgraded::default() };
    if verb.dry_run {
        show(globals, &result, || format!("{} is verified.\n", binary.name));
        return Ok(());
    }
    let gate = Gate::observe(globals, &target)?;
    if gate.costs_majority() {
        confirm_loss_of_majority(globals, &gate.node)?;
    }
    gate.ignore_signals();
    let copy = Copy::write(&target, &binary)?;
    let to = version_of(&copy.0).map_err(|why| does_not_run(&binary.name, &gate.node, &why))?;
    binary.check_version(&to)?;
    check_age(Some(&to))?;
    if level::of_version(&to) < level::FLOOR {
        return Err(level::too_old(&binary.name, &to).into());
    }
    result.to = to;
    match copy.install(globals, &target) {
        Ok(installed) => {
            (result.started, result.way_back) = (installed.started, installed.way_back);
            show(globals, &result, || result.text());
            Ok(())
        }
        Err(failure) if failure.is(ErrorCode::UpgradeFailed) => {
            result.rolled_back = failure.is_rolled_back();
            show(globals, &result, String::new);
            Err(failure)
        }
        Err(failure) => Err(failure),
    }
}

impl Upgraded {
    fn text(&self) -> String {
        let mut text = format!("Installed {} in place of {}.\n", self.to, self.from);
        if !self.started {
            text += "Restart jacod to use it.\n";
        }
        text.extend(self.way_back.iter().map(|advice| format!("Upgrade: {advice}\n")));
        text
    }
}

/// A temporary copy of the new binary. It is beside the installed one, where programs may run.
struct Copy(PathBuf);

impl Copy {
    fn write(target: &Target, binary: &Binary) -> Result<Copy, Fault> {
        let copy = Copy(target.binary().with_extension(format!("{}.tmp", std::process::id())));
        let file = File::options().write(true).create_new(true).mode(0o700).open(&copy.0);
        let written = file.and_then(|mut file| file.write_all(&binary.bytes));
        written.map_err(|error| io_fault("write", &copy.0, &error))?;
        Ok(copy)
    }

    /// Runs the copy's `install`, and passes on its steps and its error.
    fn install(&self, globals: &Globals, target: &Target) -> Result<Installed, Failure> {
        let failed = |error| io_fault("run", &self.0, &error);
        let mut command = Command::new(&self.0);
        command.args(["--output=json", "--yes", "install", "--prefix"]).arg(&target.prefix);
        command.args((!target.systemd).then_some("--no-systemd")).process_group(0);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().map_err(failed)?;
        let mut error = None;
        let lines = child.stderr.take().map(|stderr| BufReader::new(stderr).lines());
        for line in lines.into_iter().flatten().map_while(Result::ok) {
            match serde_json::from_str::<ErrorBody>(&line) {
                Ok(body) => error = Some(body),
                Err(_) => notice(globals, &line),
            }
        }
        let output = child.wait_with_output().map_err(failed)?;
        match error {
            _ if output.status.success() => {
                Ok(serde_json::from_slice(&output.stdout).unwrap_or_default())
            }
            Some(error) => Err(error.into()),
            None => {
                let message = format!("the installation has ended with {}", output.status);
                let hint = "run it again, or `install` of the previous version";
                Err(Fault::new(ErrorCode::Internal, message).with("hint", hint).into())
            }
        }
    }
}

impl Drop for Copy {
    fn drop(&mut self) {
        // At worst, the file remains.
        let _ = fs::remove_file(&self.0);
    }
}
