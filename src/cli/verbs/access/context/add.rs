//! `jaco context add`: tests servers and credentials, then saves them under a name.

use super::{ContextView, other_nodes};
use crate::connect::access::{Access, CaDigest, Target, parse_token};
use crate::connect::client::{Client, tls};
use crate::connect::contexts::{self, Context, Contexts};
use crate::connect::server::{Address, Server};
use crate::output::prompt::{has_terminal, read_hidden};
use crate::output::show;
use crate::{Failure, Globals, Outcome, eprint_line, notice};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::ClusterView;
use jaco_endpoints::{BearerToken, GetCa, GetCluster, Whoami};
use jaco_model::spec::SecretText;
use jaco_model::{ErrorCode, Fault};
use std::io::{self, IsTerminal};

/// save the address of a cluster under a name
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "add")]
pub(super) struct Add {
    /// a name for the cluster, such as prod
    #[argh(positional, arg_name = "NAME")]
    name: String,
    /// a node, as ssh://[user@]host[:port], or as host[:port] for TLS; repeat it or use commas for
    /// several
    #[argh(option, arg_name = "ADDRESS")]
    server: Vec<String>,
    /// the checksum of the cluster's CA certificate (sha256:…), if the token does not include it
    #[argh(option, arg_name = "CHECKSUM")]
    ca_digest: Option<String>,
    /// read the token from standard input (default: JACO_TOKEN, else a prompt)
    #[argh(switch)]
    token_stdin: bool,
    /// also switch to the new context
    #[argh(switch, long = "use")]
    make_current: bool,
}

pub(super) fn run(globals: &Globals, verb: Add) -> Outcome {
    contexts::check_name(&verb.name)?;
    require_free(&Contexts::load()?, &verb.name)?;
    let servers: Vec<&str> =
        globals.access.flags.server.iter().chain(&verb.server).map(|server| &**server).collect();
    if servers.is_empty() {
        return Err(Failure::usage("context add needs --server"));
    }
    let servers = Server::list(&servers.join(","))?;
    let mut context = Context {
        name: verb.name.clone(),
        servers: servers.iter().map(Server::to_string).collect(),
        ..Context::default()
    };
    let (target, cluster) = if servers.iter().any(Server::is_tls) {
        test_tls(globals, &verb, &servers, &mut context)?
    } else if verb.token_stdin || verb.ca_digest.is_some() || globals.access.flags.has_credentials()
    {
        return Err(Failure::usage("a context of SSH servers has no token and no CA"));
    } else {
        let target = Target::of(servers.clone());
        let client = Client::new(&globals.with_target(target.clone()))?;
        (target, client.call(GetCluster {})?)
    };
    if let [only] = servers.as_slice() {
        context.servers.extend(other_nodes::find(globals, &target, only, &cluster));
    }
    context.cluster_id = cluster.cluster_id;
    let view = Contexts::update(|all| {
        require_free(all, &verb.name)?;
        if verb.make_current {
            all.current = Some(verb.name.clone());
        }
        all.contexts.push(context.clone());
        Ok(ContextView::of(&context, all))
    })?;
    show(globals, &view, || format!("Added context {}\n", view.name));
    if !view.current {
        notice(globals, &format!("Make it the current one with: jaco context use {}", view.name));
    }
    Ok(())
}

fn require_free(all: &Contexts, name: &str) -> Result<(), Fault> {
    all.find(name).map_or(Ok(()), |_| {
        Err(Fault::new(
            ErrorCode::AlreadyExists,
            format!("there is a context named {name} already"),
        )
        .with("hint", format!("jaco context rm {name}")))
    })
}

/// Finds the token and the CA, tests them on the TLS servers, and adds them to `context`.
fn test_tls(
    globals: &Globals,
    verb: &Add,
    servers: &[Server],
    context: &mut Context,
) -> Result<(Target, ClusterView), Failure> {
    let addresses: Vec<&Address> = servers.iter().filter_map(Server::tls_address).collect();
    let servers = addresses.iter().map(|address| Server::Tls((*address).clone())).collect();
    let given = match (&verb.ca_digest, &globals.access.flags.ca_cert) {
        (Some(_), Some(_)) => return Err(Failure::usage("give either --ca-digest or --ca-cert")),
        (Some(digest), None) => Some(digest.parse()?),
        (None, path) => path.as_deref().map(CaDigest::of_file).transpose()?,
    };
    let mut target = globals.access.with_credentials(servers, None)?;
    if verb.token_stdin || target.token.is_none() {
        target.token = Some(read_token(&globals.access, verb)?);
    }
    let named = target.token.as_ref().and_then(|token| token.ca_digest).map(CaDigest);
    if given.zip(named).is_some_and(|(given, named)| given != named) {
        let message = "the token belongs to another CA than the one given; it was not sent";
        return Err(Fault::new(ErrorCode::CaDigestMismatch, message).into());
    }
    let ca = match named.or(given).or(target.ca) {
        Some(ca) => ca,
        None => ask_for_ca(globals, addresses[0])?,
    };
    target.ca = Some(ca);
    context.token = target.token.as_ref().map(|token| SecretText::new(token.reveal()));
    context.ca_digest = Some(ca.to_string());

    let client = Client::new(&globals.with_target(target.clone()))?;
    context.identity = Some(client.call(Whoami {})?.identity);
    context.ca_pem = Some(client.call(GetCa {})?.ca_pem);
    Ok((target, client.call(GetCluster {})?))
}

fn read_token(access: &Access, verb: &Add) -> Result<BearerToken, Failure> {
    if verb.token_stdin && access.flags.has_token() {
        return Err(Failure::usage("give only one of --token-stdin, --token-file and --token"));
    }
    let text = if io::stdin().is_terminal() {
        read_hidden("Token:")
    } else if verb.token_stdin {
        jaco_text::read(io::stdin(), jaco_text::Form::Document)
    } else {
        return Err(Failure::usage("TLS needs a token: use --token-stdin or JACO_TOKEN"));
    };
    let text = text.map_err(|error| Failure::usage(format!("cannot read the token: {error}")))?;
    Ok(parse_token(&text, "standard input")?)
}

/// Shows the CA that the server claims, and has the user type the one that the cluster has.
fn ask_for_ca(globals: &Globals, address: &Address) -> Result<CaDigest, Failure> {
    if !has_terminal() {
        return Err(tls::unknown_ca(address).into());
    }
    let client = Client::new(&globals.with_server(Server::Tls(address.clone())))?;
    let claimed = client.block_on(tls::claimed_ca(address, globals.request_timeout))?;
    eprint_line(&format!("{address} presents the CA {claimed}."));
    eprint_line("Enter the digest that `jaco ca show` prints on a node:");
    let line = io::stdin().lines().next().and_then(Result::ok).unwrap_or_default();
    Ok(line.trim().parse()?)
}
