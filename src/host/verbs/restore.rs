//! `jaco restore`, and `jaco cluster recover` while the daemon is stopped. Both work on this host's
//! data directory.

use jaco_cli::exports::output::{list, notice, show};
use jaco_cli::exports::verbs::file_fault;
use jaco_cli::exports::verbs::volume::login::LoginFlags;
use jaco_cli::host::Restore;
use jaco_cli::{Failure, Globals, Outcome};
use jaco_cluster_backup::{Download, Identities, Report, RestoreOptions};
use jaco_daemon::{config, find_id};
use jaco_endpoints::view::{RecoverRequest, RecoveryView};
use jaco_membership::Host;
use jaco_model::{ErrorCode, Fault};
use std::fs::{self, File};
use std::io::{self, Read};

pub(crate) fn run(globals: &Globals, verb: &Restore) -> Outcome {
    let modes = [verb.check, verb.extract.is_some(), verb.paused || verb.revoke_tokens];
    if modes.iter().filter(|is_chosen| **is_chosen).count() > 1 {
        return Err(Failure::usage(
            "--check and --extract restore nothing, and exclude each other, --paused and --revoke-tokens",
        ));
    }
    let identities = verb.key_file.as_deref().map(read_identities).transpose()?.unwrap_or_default();
    let for_target = [&verb.backup, &verb.identity, &verb.ssh_password_file, &verb.host_key];
    let read = |input: &mut dyn Read| perform(globals, verb, input, &identities);
    match (verb.input.as_deref(), &verb.from) {
        (Some(_), None) if for_target.iter().any(|flag| flag.is_some()) => Err(Failure::usage(
            "--backup, --identity, --ssh-password-file and --host-key need --from",
        )),
        (Some("-"), None) => read(&mut io::stdin()),
        (Some(path), None) => {
            read(&mut File::open(path).map_err(|error| file_fault(path, &error))?)
        }
        (None, Some(url)) => {
            let mut download = open_target(globals, verb, url)?;
            read(&mut download)
                .map_err(|error| download.failure().cloned().map_or(error, Into::into))
        }
        _ => Err(Failure::usage("give either --input FILE or --from URL")),
    }
}

fn open_target(globals: &Globals, verb: &Restore, url: &str) -> Result<Download, Failure> {
    let identity = verb.identity.as_deref();
    let ssh_password_file = verb.ssh_password_file.as_deref();
    let login = LoginFlags { identity, ssh_password_file }.read(url)?;
    let download = Download::open(url, &login, verb.host_key.as_deref(), verb.backup.as_deref())?;
    if let (None, Some(key)) = (&verb.host_key, &download.host_key) {
        notice(
            globals,
            &format!("warning: without --host-key, the server's key is trusted: {key}"),
        );
    }
    notice(globals, &format!("Reading {}", download.name.escape_debug()));
    if let Some(rival) = &download.rival {
        let text = "is from another history of the cluster, which got further; --backup takes it";
        notice(globals, &format!("warning: {} {text}", rival.escape_debug()));
    }
    Ok(download)
}

fn perform(
    globals: &Globals,
    verb: &Restore,
    input: &mut dyn Read,
    identities: &Identities,
) -> Outcome {
    let (report, outcome) = if verb.check {
        (jaco_cluster_backup::check(input, identities)?, "The backup is intact.\n".to_owned())
    } else if let Some(directory) = &verb.extract {
        let report = jaco_cluster_backup::extract(input, identities, directory)?;
        let steps = list("To bring the deployments into a cluster", &report.steps);
        (
            report,
            format!("Extracted to {}, with the secrets in clear.\n{steps}", directory.display()),
        )
    } else {
        let host = host(verb.name.as_deref())?;
        let report = jaco_cluster_backup::restore(input, identities, &host, &options(verb))?;
        let text =
            restored(&report, jaco_membership::node_name(&host.config).as_str(), verb.paused);
        (report, text)
    };
    show(globals, &report, || describe(&report) + &outcome);
    if verb.check && !report.missing.is_empty() {
        return Err(Fault::new(
            ErrorCode::BackupIncomplete,
            "the backup was taken without some parts",
        )
        .into());
    }
    Ok(())
}

/// Runs `cluster recover` on the files of a stopped daemon.
pub(crate) fn recover(request: &RecoverRequest) -> Result<RecoveryView, Failure> {
    let host = host(None)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Failure::internal(error.to_string()))?;
    Ok(runtime.block_on(jaco_membership::recover(&host, None, request))?)
}

/// Returns this host as its daemon sees it, under `name` if that is given.
fn host(name: Option<&str>) -> Result<Host, Failure> {
    if !rustix::process::geteuid().is_root() {
        let message = "this command works on the daemon's files, and needs root";
        return Err(Fault::new(ErrorCode::PermissionDenied, message)
            .with("hint", "use sudo")
            .into());
    }
    let mut variables = jaco_daemon::variables();
    variables.extend(name.map(|name| ("JACO_NODE_NAME".to_owned(), name.to_owned())));
    let invalid = |message: String| Fault::new(ErrorCode::ValidationFailed, message);
    if let Some(name) = name {
        config::check_node_name("--name", name)
            .map_err(|message| Failure::manifest(vec![invalid(message)]))?;
    }
    let loaded = config::load(None, &variables)
        .map_err(|faults| Failure::manifest(faults.into_iter().map(invalid).collect()))?;
    let version = jaco_release::VERSION;
    let clock = jaco_kit::Clock::new();
    Ok(Host { config: loaded.config, version, opens_ports: true, clock })
}

fn options(verb: &Restore) -> RestoreOptions {
    let id = |file: &str| find_id(&fs::read_to_string(file).ok()?, "jaco");
    RestoreOptions {
        paused: verb.paused,
        revoke_tokens: verb.revoke_tokens,
        in_use: jaco_netmesh::host_networks().unwrap_or_default(),
        owner: id("/etc/passwd").zip(id("/etc/group")),
    }
}

fn read_identities(path: &str) -> Result<Identities, Fault> {
    let bytes = File::open(path).and_then(jaco_text::read_bytes);
    let bytes = bytes.map_err(|error| file_fault(path, &error))?;
    // A key is ASCII, so the notes around it may be in any encoding.
    let text = jaco_text::decode(&bytes).unwrap_or_else(|_| String::from_utf8_lossy(&bytes));
    Identities::parse(&text).ok_or_else(|| {
        let message = format!(
            "{path} has no private age key, which is a line that begins with AGE-SECRET-KEY-1"
        );
        Fault::new(ErrorCode::ValidationFailed, message).with("field", "key-file")
    })
}

fn describe(report: &Report) -> String {
    let Report { name, cluster_id, taken_at, jaco_version, snapshot_index, .. } = report;
    let rekeyed = report.rekeyed_at.as_deref().unwrap_or("never");
    format!(
        "Cluster:     {name} ({cluster_id})\nTaken:       {taken_at} by {jaco_version}, at index \
         {snapshot_index}\nRekeyed:     {rekeyed}\nDeployments: {}\n{}",
        if report.deployments.is_empty() {
            "none".to_owned()
        } else {
            report.deployments.join(", ")
        },
        list("Missing from the backup", &report.missing),
    )
}

fn restored(report: &Report, name: &str, is_paused: bool) -> String {
    let waiting = report
        .waiting
        .iter()
        .map(|volume| format!("{} of {}, on {}", volume.name, volume.deployment, volume.host));
    let data = "Replicas wait for this data until its host is a member. `jaco volume adopt` takes \
                a copy, `jaco volume restore` a backup, and `jaco volume rm` starts empty";
    let take_over = "No backup is stored in these targets until this cluster takes them over. Unless \
                     this is a drill, run, with the new URL if a target has moved";
    let entry = "The entry is not set, so that this cluster takes no traffic from the old one. Unless \
                 this is a drill, run, once the hosts have joined";
    let heartbeat = "The heartbeat is not set, so that this cluster cannot hide the death of the old \
                     one. Unless this is a drill, run";
    let resume = if is_paused { "Nothing runs until: jaco cluster resume\n" } else { "" };
    let follows = "Any follows of branches and tags are paused, because these may be ahead of the \
                   data. Once the data is back, run `jaco follow resume --all`.\n";
    let advice = "The cluster has the keys of the backup again. If it was rekeyed after the backup, or \
                  if somebody else may have the backup or an old host, run `jaco cluster rekey` once \
                  it is up.\n";
    [
        format!("Restored as {name}, the only node, in epoch {}.\n", report.epoch),
        list(data, waiting),
        list("These services have anonymous volumes, which start empty", &report.starts_empty),
        list("These tokens are valid, also if they were revoked after the backup", &report.tokens),
        advice.to_owned(),
        follows.to_owned(),
        list("The old hosts had these settings, which no backup restores", &report.settings),
        list(
            "The cluster uses these alert channels and DNS providers, as would a resumed drill",
            &report.channels_and_providers,
        ),
        list(take_over, &report.take_over),
        list(entry, &report.entry_command),
        list(heartbeat, report.heartbeat_removed.then_some("jaco cluster set heartbeat=URL")),
        format!("Start the daemon: systemctl start jaco\n{resume}"),
    ]
    .concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_for_the_entry_is_printed_only_if_there_was_one() {
        assert!(!restored(&Report::default(), "a", false).contains("entry"));
        let command = "jaco cluster set 'entry.address=192.0.2.50'";
        let report = Report { entry_command: Some(command.to_owned()), ..Report::default() };
        assert!(restored(&report, "a", false).contains(&format!(":\n  {command}\n")));
    }

    #[test]
    fn the_key_is_found_in_each_saved_form() {
        let text = include_str!("../../../tests/releases/c8c58d2f/kept/recovery.key");
        let expected = format!("{:?}", Identities::parse(text).unwrap());
        let file = tempfile::NamedTempFile::new().unwrap();
        for (form, bytes) in jaco_text::samples::commented(text) {
            fs::write(&file, bytes).unwrap();
            let identities = read_identities(file.path().to_str().unwrap()).unwrap();
            assert_eq!(format!("{identities:?}"), expected, "{form}");
        }
    }

    #[test]
    fn the_pause_of_follows_is_named_with_its_end() {
        assert!(restored(&Report::default(), "a", false).contains("jaco follow resume --all"));
    }
}
