//! `jaco install` and `jaco uninstall`: confirmation and output. The changes to the host are
//! made by `crate::install`.

mod leave_cluster;
mod purge_plan;

use crate::install::{self, Error, Installed, Purge, Target};
use jaco_cli::exports::output::{eprint_line, notice, show};
use jaco_cli::exports::prompt::{ask_to_remove, has_terminal};
use jaco_cli::exports::work;
use jaco_cli::host::{Install, Uninstall};
use jaco_cli::{Failure, Globals, Outcome};
use jaco_daemon::config;
use jaco_model::{ErrorCode, Fault};
use std::path::Path;

/// Runs `jaco install`.
pub(crate) fn install(globals: &Globals, verb: &Install) -> Outcome {
    let target = target(&verb.root, &verb.prefix, !verb.no_systemd)?;
    if verb.check {
        if target.is_live() {
            install::require_root().map_err(failure)?;
        }
        install::check_data(globals, &target).map_err(failure)?;
        let text = || format!("{} can read the data on this host.\n", jaco_release::VERSION);
        show(globals, &Installed::default(), text);
        return Ok(());
    }
    let binary = std::env::current_exe()
        .map_err(|error| Failure::internal(format!("cannot find this binary: {error}")))?;
    let done = install::install(globals, &target, &binary, &verb.set, !verb.no_start);
    let done = done.map_err(failure)?;
    for warning in &done.warnings {
        notice(globals, &format!("warning: {warning}"));
    }
    let is_member = install::is_member(&install::data_dir(&target));
    show(globals, &done, || installation_text(globals, &done, is_member));
    Ok(())
}

/// Formats the result and the next step. Only `-v` lists the files.
fn installation_text(globals: &Globals, done: &Installed, is_member: bool) -> String {
    let mut text = String::new();
    if globals.verbose {
        for placed in &done.installed {
            text += &format!("{} {}\n", placed.action.as_str(), placed.path);
        }
    }
    let version = jaco_release::VERSION;
    text += &if done.restarted {
        format!("Restarted jaco.service with {version}.\n")
    } else if done.started {
        format!("Installed JACO {version} and started jaco.service.\n")
    } else {
        format!("Installed JACO {version}, without starting or restarting its daemon.\n")
    };
    if done.started && !is_member {
        text += "Next, create a cluster with: jaco cluster init\n\
                 Or join one with the command from `jaco node issue-join-token` on one of its nodes.\n";
    }
    text.extend(done.way_back.iter().map(|advice| format!("Upgrade: {advice}\n")));
    text
}

/// Runs `jaco uninstall`.
pub(crate) fn uninstall(globals: &Globals, verb: &Uninstall) -> Outcome {
    if verb.volumes && !verb.purge {
        return Err(Failure::usage("--volumes requires --purge"));
    }
    let target = target(&verb.root, &verb.prefix, !verb.no_systemd)?;
    if !verb.purge {
        install::refuse_package(&target).map_err(failure)?;
    }
    let file = target.at("/etc/jaco/jacod.yaml");
    let file = Some(file).filter(|file| file.try_exists().unwrap_or(false));
    let loaded = config::load(file.as_deref(), &jaco_daemon::variables());
    let config = loaded.map_err(|faults| Failure::usage(faults.join("\n")))?.config;
    let data_dir = &config.data_dir;
    let mut warnings = Vec::new();
    if verb.purge && target.is_live() {
        // Check this first, so that the node does not leave its cluster only to fail afterwards.
        install::require_root().map_err(failure)?;
        let purge_plan = purge_plan::plan(globals, &config)?;
        purge_plan.check(verb.force, target.systemd)?;
        let mut losses = purge_plan.consequences(verb.volumes);
        if !globals.yes {
            losses.extend(work::preview(&purge_plan.work(globals)).lines().map(str::to_owned));
        }
        let is_confirmed = confirm(globals, &losses, data_dir)?;
        let left = purge_plan.execute(globals, verb, data_dir, is_confirmed)?;
        warnings.extend(left);
    } else {
        if install::is_member(&target.at(data_dir)) && !verb.force {
            return Err(failure(Error::Member(data_dir.display().to_string())));
        }
        if verb.purge {
            confirm(globals, &[], data_dir)?;
        }
    }
    let docker_host = config.docker_host.clone();
    let purge = verb.purge.then_some(Purge { docker_host, volumes: verb.volumes });
    let mut step = |text: &str| notice(globals, text);
    let removed = install::remove(&target, data_dir, config.run_dir(), purge.as_ref(), &mut step);
    let mut removed = removed.map_err(failure)?;
    removed.warnings.append(&mut warnings);
    for warning in &removed.warnings {
        notice(globals, &format!("warning: {warning}"));
    }
    show(globals, &removed, || removal_text(&removed.removed, &target.at(&target.prefix)));
    Ok(())
}

/// Lists the removed paths. `prefix` is the directory in which the binary was sought.
fn removal_text(paths: &[String], prefix: &Path) -> String {
    if paths.is_empty() {
        let prefix = prefix.display();
        return format!("No files were removed: JACO is not installed in {prefix}.\n");
    }
    paths.iter().map(|path| format!("removed {path}\n")).collect()
}

/// Builds the target with absolute paths, which do not depend on the working directory.
pub(super) fn target(root: &Path, prefix: &Path, systemd: bool) -> Result<Target, Failure> {
    if !prefix.is_absolute() {
        return Err(Failure::usage("--prefix: expected an absolute path"));
    }
    let root = std::path::absolute(root);
    let root = root.map_err(|error| Failure::usage(format!("--root: {error}")))?;
    Ok(Target { root, prefix: prefix.to_owned(), systemd })
}

/// Prints the losses and asks for confirmation. Returns true if the user confirmed interactively,
/// and false if `--yes` skipped the prompt.
fn confirm(globals: &Globals, losses: &[String], data_dir: &Path) -> Result<bool, Failure> {
    if globals.yes {
        losses.iter().for_each(|line| notice(globals, line));
        return Ok(false);
    }
    if !has_terminal() {
        return Err(Failure::usage("uninstall --purge needs --yes without a terminal"));
    }
    losses.iter().for_each(|line| eprint_line(line));
    let dir = data_dir.display();
    ask_to_remove(&format!(
        "Delete JACO's containers, networks and configuration, {dir} and user jaco on this host?"
    ))?;
    Ok(true)
}

/// Converts an installation error, adding an error code and a hint.
pub(super) fn failure(error: Error) -> Failure {
    let message = error.to_string();
    let fault = match error {
        Error::Coded(failure) => return failure,
        Error::NotRoot => {
            Fault::new(ErrorCode::PermissionDenied, message).with("hint", "run it with sudo")
        }
        Error::File { path, source } if source.kind() == std::io::ErrorKind::PermissionDenied => {
            Fault::new(ErrorCode::PermissionDenied, message).with_path(path)
        }
        Error::File { source, .. } if source.kind() == std::io::ErrorKind::StorageFull => {
            let hint =
                "free about 100 MB there and run it again; an installed version is unchanged";
            Fault::new(ErrorCode::StorageLow, message).with("hint", hint)
        }
        Error::UnsupportedHost(_) => Fault::new(ErrorCode::Unsupported, message),
        Error::Config(_) => Fault::new(ErrorCode::ValidationFailed, message),
        Error::Data(_) => Fault::new(ErrorCode::VersionSkew, message)
            .with("have", jaco_release::VERSION)
            .with("hint", "install the version that runs here, or a newer one"),
        Error::Member(_) => Fault::new(ErrorCode::InUse, message).about_node().with(
            "hint",
            "--force removes only the program; --purge takes this host out of its cluster first",
        ),
        Error::File { .. } | Error::Tool { .. } => Fault::new(ErrorCode::Internal, message),
    };
    fault.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_uninstallation_that_finds_nothing_says_so() {
        let prefix = Path::new("/usr/local/bin");
        assert!(removal_text(&[], prefix).ends_with("not installed in /usr/local/bin.\n"));
        assert_eq!(removal_text(&["/etc/jaco".to_owned()], prefix), "removed /etc/jaco\n");
    }

    #[test]
    fn an_installation_lists_its_files_only_with_verbose() {
        let document = serde_json::json!({
            "installed": [{ "path": "/usr/local/bin/jaco", "action": "created" }],
            "started": true, "restarted": false, "warnings": [],
        });
        let done: Installed = serde_json::from_value(document).unwrap();
        let mut globals = Globals::default();
        let text = installation_text(&globals, &done, false);
        assert!(text.starts_with("Installed JACO") && text.contains("jaco cluster init"), "{text}");
        globals.verbose = true;
        let text = installation_text(&globals, &done, true);
        assert!(text.starts_with("created /usr/local/bin/jaco\n") && !text.contains("Next"));
    }
}
