//! `jaco cluster init ssh://…`: flags and output. The work is done by `crate::provision`.

use super::Init;
use super::init::NEXT_STEPS;
use crate::output::show;
use crate::provision::{self, Options};
use crate::{Failure, Globals, Outcome};
use serde_json::{Value, json};

impl Init {
    /// Returns true if a host, or a flag that needs one, was given.
    pub(super) fn is_over_ssh(&self) -> bool {
        let Init { host, file, release_url, address, set, timeout, .. } = self;
        host.is_some()
            || self.install_docker
            || file.is_some()
            || release_url.is_some()
            || address.is_some()
            || timeout.is_some()
            || !set.is_empty()
    }
}

pub(super) fn run(globals: &Globals, verb: Init) -> Outcome {
    let host = verb.host.ok_or_else(|| {
        Failure::usage(
            "--install-docker, --file, --release-url, --address, --set and --timeout need a host: \
             ssh://[user@]host",
        )
    })?;
    let options = Options {
        host,
        file: verb.file,
        release_url: verb.release_url,
        address: verb.address,
        set: verb.set,
        timeout: verb.timeout,
        no_systemd_enable: verb.no_systemd_enable,
        install_docker: verb.install_docker,
    };
    let (created, summary, outcome) = provision::init_cluster(
        globals,
        &options,
        verb.name.as_deref(),
        verb.no_token.then_some("--no-token").as_slice(),
    )?;
    // The document is that of a local `cluster init`, with more fields.
    let parts = [json!(created), json!(summary)].into_iter();
    let fields = parts.filter_map(|part| part.as_object().cloned()).flatten();
    show(globals, &Value::Object(fields.collect()), || {
        let facts = created.as_ref().map(|created| created.facts(globals)).unwrap_or_default();
        let token =
            created.as_ref().map(|created| created.token(globals.width())).unwrap_or_default();
        let next = if outcome.is_ok() { NEXT_STEPS } else { "" };
        format!("{facts}{}{token}{next}", summary.text(globals))
    });
    outcome
}
