//! `jaco cluster get` and `jaco cluster set`: cluster-wide settings.

use crate::client::Client;
use crate::output::{Table, notice, show};
use crate::{Failure, Globals, Outcome, entry};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{ChangeSettingsRequest, SettingsView};
use jaco_endpoints::{ChangeSettings, GetSettings};
use jaco_model::spec::EntrySettings;

/// show the settings of the cluster
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "get")]
pub(super) struct Get {
    /// show only this setting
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
}

pub(super) fn get(globals: &Globals, client: &Client, verb: Get) -> Outcome {
    let mut view = client.call(GetSettings {})?;
    if let Some(key) = verb.key {
        view.settings.retain(|known, _| *known == key);
        if view.settings.is_empty() {
            let message = format!("{key}: not a cluster setting; `jaco cluster get` lists them");
            return Err(Failure::usage(message));
        }
    }
    print(globals, &view);
    Ok(())
}

pub(super) fn set(globals: &Globals, client: &Client, verb: Set) -> Outcome {
    let body = changes(&verb.changes)?;
    let changes_entry = body.set.keys().chain(&body.remove).any(|key| EntrySettings::is_key(key));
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
            (Some((key, value)), _) => drop(request.set.insert(key.to_owned(), value.to_owned())),
            (None, Some(key)) => drop(request.remove.insert(key.to_owned())),
            (None, None) => {
                return Err(Failure::usage(format!("{word}: expected KEY=VALUE or KEY-")));
            }
        }
    }
    if words.is_empty() {
        return Err(Failure::usage("expected KEY=VALUE or KEY-"));
    }
    Ok(request)
}

fn print(globals: &Globals, view: &SettingsView) {
    let settings = Vec::from_iter(&view.settings);
    let table = Table::of(&settings)
        .column("KEY", |(key, _)| key)
        .column("VALUE", |(_, setting)| &setting.value)
        .column("SOURCE", |(_, setting)| &setting.source)
        .whole("VALUE");
    show(globals, view, || table.fit(globals.width()));
}
