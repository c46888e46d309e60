//! `jaco config`: prints the resolved files or, with a subcommand, manages the cluster's configs.

use super::secrets_configs::{Cat, Create, Inspect, Ls, Objects, Rm, Rotate};
use crate::output::{json, notice, print, show};
use crate::project::input_flags::with_input_flags;
use crate::project::manifest::{Checked, Rules, check, warn};
use crate::{Failure, Format, Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_manifest::Loaded;
use jaco_manifest::node::{Node, Value};
use jaco_model::spec::ObjectKind;

with_input_flags! {
    /// print the merged compose file, or manage configs
    #[derive(Debug, FromArgs, ArgsInfo)]
    #[argh(subcommand, name = "config")]
    pub(crate) struct Config {
        /// a project directory, a compose file, a jaco.yaml, or - for standard input (default: .)
        #[argh(positional, arg_name = "PATH")]
        path: Option<String>,
        /// also show inline configs, decrypted variables and values that look like secrets
        #[argh(switch)]
        reveal: bool,
        /// print only the names of the services
        #[argh(switch)]
        services: bool,
        /// print only the images
        #[argh(switch)]
        images: bool,
        /// print only the names of the volumes
        #[argh(switch)]
        volumes: bool,
        #[argh(subcommand)]
        verb: Option<Verb>,
    }
}

#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand)]
enum Verb {
    Create(Create),
    Ls(Ls),
    Inspect(Inspect),
    Cat(Cat),
    Rotate(Rotate),
    Rm(Rm),
}

pub(crate) fn run(globals: &Globals, verb: &Config) -> Outcome {
    let configs = Objects::new(globals, ObjectKind::Config)?;
    match &verb.verb {
        None => print_resolved(globals, verb),
        Some(Verb::Create(verb)) => configs.create(verb),
        Some(Verb::Ls(verb)) => configs.list(verb),
        Some(Verb::Inspect(verb)) => configs.inspect(verb),
        Some(Verb::Cat(verb)) => configs.cat(verb),
        Some(Verb::Rotate(verb)) => configs.rotate(verb),
        Some(Verb::Rm(verb)) => configs.remove(verb),
    }
}

fn print_resolved(globals: &Globals, verb: &Config) -> Outcome {
    let Checked { loaded, mut outcome, .. } =
        check(&verb.input_flags(globals, verb.path.as_ref()), &Rules::default())
            .map_err(|problems| Failure::manifest(problems.faults()))?;
    let problems = &mut outcome.problems;
    if verb.strict {
        problems.errors.append(&mut problems.warnings);
    }
    let spec = match outcome.spec {
        Some(spec) if problems.errors.is_empty() => spec,
        _ => return Err(Failure::manifest(problems.faults())),
    };
    warn(globals, problems);
    loaded.notices.iter().for_each(|text| notice(globals, &format!("notice: {text}")));
    if globals.imitates_docker && globals.quiet {
        return Ok(());
    }
    if verb.services || verb.images || verb.volumes {
        let mut names: Vec<&str> = Vec::new();
        if verb.services {
            names.extend(spec.services.keys().map(|name| name.as_str()));
        }
        if verb.images {
            names.extend(spec.services.values().map(|service| service.container.image.as_str()));
        }
        if verb.volumes {
            names.extend(spec.volumes.keys().map(String::as_str));
        }
        show(globals, &names, || names.iter().map(|name| format!("{name}\n")).collect());
        return Ok(());
    }
    let document = document(loaded, verb.reveal);
    match globals.output {
        Format::Json => print(&format!("{}\n", json(&jaco_manifest::to_json(&document)))),
        Format::Table | Format::Yaml => print(&jaco_manifest::emit(&document)),
    }
    Ok(())
}

/// Returns the compose file and the overlay as one document.
fn document(mut loaded: Loaded, reveal: bool) -> Node {
    if !reveal {
        for root in loaded.overlay.iter_mut().chain([&mut loaded.compose]) {
            loaded.decryption.values.hide_in_document(root);
        }
    }
    let mut document = jaco_manifest::canonical(&loaded);
    // Compose prints no service of a disabled profile.
    document.remove(jaco_manifest::DISABLED_KEY);
    // The output may be applied, and its secrets still name the encrypted files.
    if loaded.decryption.is_enabled {
        document.set(&["x-jaco", "decrypt"], Value::Scalar { text: "true".into(), plain: true });
    }
    if let Some(overlay) = loaded.overlay {
        document.set(&["x-overlay"], overlay.value);
    }
    if !reveal {
        jaco_manifest::redact(&mut document);
    }
    document
}
