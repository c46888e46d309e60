//! `jaco cluster get` and `jaco cluster set`: cluster-wide settings.

use crate::connect::client::Client;
use crate::output::{Table, notice, short_time, show};
use crate::wait::entry;
use crate::{Failure, Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_config::{SettingsFile, pack_setting};
use jaco_endpoints::view::{ChangeSettingsRequest, SettingsView};
use jaco_endpoints::{ChangeSettings, GetSettings};
use jaco_manifest::six_fields_notice;
use jaco_model::entity::{ClusterBackup, SecretKey};
use jaco_model::spec::EntrySettings;
use jaco_model::{ErrorCode, Fault, prose};
use jaco_text::Form;
use std::fs::File;
use std::io;
use std::path::Path;

/// show the settings of the cluster
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "get")]
pub(super) struct Get {
    /// show only this setting, or those below it, such as notify
    #[argh(positional, arg_name = "KEY")]
    key: Option<String>,
}

/// change settings for the whole cluster
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "set")]
pub(super) struct Set {
    /// one or more of KEY=VALUE, or KEY- to use the value in each node's jacod.yaml again
    #[argh(positional, arg_name = "CHANGE")]
    changes: Vec<String>,
    /// set the cluster's keys of this file, which has the syntax of jacod.yaml; - is standard input
    #[argh(option, short = 'f', arg_name = "FILE")]
    file: Option<String>,
}

pub(super) fn get(globals: &Globals, client: &Client, verb: Get) -> Outcome {
    let mut view = client.call(GetSettings {})?;
    if let Some(key) = verb.key {
        let below = format!("{key}.");
        view.settings.retain(|known, _| *known == key || known.starts_with(&below));
        let may_be_empty = matches!(key.as_str(), "notify" | "acme_dns");
        if view.settings.is_empty() && !may_be_empty {
            let message = format!("{key}: not a cluster setting; `jaco cluster get` lists them");
            return Err(Failure::usage(message));
        }
    }
    print(globals, &view);
    Ok(())
}

pub(super) fn set(globals: &Globals, client: &Client, verb: Set) -> Outcome {
    let mut body = changes(&verb.changes)?;
    match &verb.file {
        Some(name) => add_file(globals, &mut body, name)?,
        None if verb.changes.is_empty() => {
            return Err(Failure::usage("expected KEY=VALUE, KEY- or -f FILE"));
        }
        None => {}
    }
    let schedule = body.set.get(ClusterBackup::SCHEDULE);
    if let Some(reading) = schedule.and_then(|cron| six_fields_notice(cron)) {
        notice(globals, &format!("notice: backup.schedule: {reading}"));
    }
    let changes_entry = body.keys().any(|key| EntrySettings::is_key(key));
    let view = client.call(ChangeSettings { body })?;
    print(globals, &view);
    let need_restart = view.settings.iter().filter(|(_, setting)| setting.at_restart);
    let need_restart: Vec<&str> = need_restart.map(|(key, _)| key.as_str()).collect();
    if !need_restart.is_empty() {
        let need_restart = need_restart.join(", ");
        notice(
            globals,
            &format!(
                "{need_restart}: takes effect when each daemon restarts (systemctl restart jaco)"
            ),
        );
    }
    if changes_entry {
        entry::await_settled(globals, client)?;
    }
    Ok(())
}

fn changes(words: &[String]) -> Result<ChangeSettingsRequest, Failure> {
    // A single setting may also be written `KEY VALUE`.
    if let [key, value] = words
        && !key.contains('=')
        && !key.ends_with('-')
        && !value.contains('=')
    {
        return changes(&[format!("{key}={value}")]);
    }
    let mut request = ChangeSettingsRequest::default();
    for word in words {
        match (word.split_once('='), word.strip_suffix('-')) {
            (Some((key, value)), _) if SecretKey::parse(key).is_some() => {
                let text = pack_setting(key, value, &|path| read_named(Path::new(""), path))?;
                request.secrets.insert(key.to_owned(), text);
            }
            (Some((key, value)), _) => drop(request.set.insert(key.to_owned(), value.to_owned())),
            (None, Some(key)) => drop(request.remove.insert(key.to_owned())),
            (None, None) => {
                return Err(Failure::usage(format!("{word}: expected KEY=VALUE or KEY-")));
            }
        }
    }
    Ok(request)
}

/// Adds the cluster's keys of a file that the arguments do not name.
fn add_file(globals: &Globals, request: &mut ChangeSettingsRequest, name: &str) -> Outcome {
    let text = if name == "-" {
        jaco_text::read(io::stdin(), Form::Document)
    } else {
        File::open(name).and_then(|file| jaco_text::read(file, Form::Document))
    };
    let text = text.map_err(|error| {
        Fault::new(ErrorCode::ValidationFailed, format!("cannot read {name}: {error}"))
    })?;
    let directory = Path::new(name).parent().unwrap_or(Path::new(""));
    let SettingsFile { mut plain, mut secrets, skipped } =
        SettingsFile::parse(&text, name, &|path| read_named(directory, path))?;
    for key in request.keys() {
        plain.remove(key);
        secrets.remove(key);
    }
    request.set.extend(plain);
    request.secrets.extend(secrets);
    if !skipped.is_empty() {
        notice(globals, &format!("Skipped as settings of one node: {}", prose::list(&skipped)));
    }
    if ClusterBackup::KEYS.iter().any(|key| skipped.contains(*key)) {
        let rule =
            "The cluster's schedule needs backup.to, and has no backup.command or backup.dir.";
        notice(globals, rule);
    }
    Ok(())
}

/// Reads a file that a setting names. No shell has expanded a `~` inside the value.
fn read_named(directory: &Path, path: &str) -> io::Result<Vec<u8>> {
    let path = match (path.strip_prefix("~/"), std::env::var_os("HOME")) {
        (Some(below), Some(home)) => Path::new(&home).join(below),
        _ => directory.join(path),
    };
    File::open(path).and_then(jaco_text::read_bytes)
}

fn print(globals: &Globals, view: &SettingsView) {
    let settings = Vec::from_iter(&view.settings);
    let table = Table::of(&settings)
        .column("KEY", |(key, _)| key)
        .column("VALUE", |(_, setting)| match &setting.updated_at {
            Some(time) => format!("{} (set {})", setting.value, short_time(globals, time)),
            None => setting.value.clone(),
        })
        .column("SOURCE", |(_, setting)| &setting.source)
        .whole("VALUE");
    // A removed channel or provider leaves no row.
    show(globals, view, || {
        if settings.is_empty() { String::new() } else { table.fit(globals.width()) }
    });
    for warning in &view.warnings {
        notice(globals, &format!("warning: {warning}"));
    }
}
