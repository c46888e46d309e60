//! The scenario of rekeys: among the usual faults, an operator removes hosts and replaces the keys,
//! while holders of tokens go on sending commands.
//!
//! A CA is a name here. There is no content store, and so no data key.

mod checks;

pub(crate) use checks::{
    check_certificates_kept, check_issuers, check_rekeys_finished, check_revocation,
    check_sent_entry, check_sent_keys, note_roster, token_holder_answered,
};

use crate::bug::Bug;
use crate::event::{HostId, Incarnation};
use crate::host::{Host, Membership};
use crate::phase::Phase;
use crate::plan::{FAULTS, Fault, Plan};
use crate::queue::{Micros, SECOND};
use crate::random::Random;
use crate::requests::{Owner, RequestKind, start_request};
use crate::world::World;
use crate::{admin, faults};
use jaco_api_core::rekey::Rekeying;
use jaco_endpoints::view::RekeyRequest;
use jaco_membership_core::{Certificate, Input};
use jaco_model::access::Rights;
use jaco_model::command::{Command, Envelope, NewToken};
use jaco_model::entity::{ClusterCaPem, Leaving, Node, NodeStatus, Token};
use jaco_model::{Identity, NodeId, WallMs};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

/// The seeds that run the scenario.
pub const REKEY_SEEDS: Range<u64> = 11_000_000_000..12_000_000_000;

const FIRST_CA: &str = "first";

/// The things that have happened in a run.
#[derive(Clone, Copy, Debug, Default)]
pub struct RekeyTally {
    pub rekeys: usize,
    /// The rekeys that followed the removal of a host.
    pub with_removal: usize,
    pub revocations: usize,
    /// The commands that were refused for their token.
    pub refused_commands: usize,
    /// The raft messages between members with different CAs.
    pub mixed_messages: usize,
}

/// The progress of the scenario.
#[derive(Debug, Default)]
pub(crate) struct Rekeys {
    /// The time of the operator's next step.
    next_at: Micros,
    /// The node that is being removed for the next rekey.
    stolen: Option<Arc<Node>>,
    n_tokens: u64,
    /// The issuer of each node's certificate on its disk.
    issuers: BTreeMap<NodeId, String>,
    /// The hosts whose transport has a roster without keys, and so checks the issuer.
    keyless: BTreeSet<HostId>,
    /// For each CA that was made, the nodes that must not get it.
    barred: BTreeMap<String, BTreeSet<NodeId>>,
    /// The domains that have had a certificate.
    certified: BTreeSet<String>,
    tally: RekeyTally,
}

impl Rekeys {
    pub(crate) fn new(random: &mut Random) -> Rekeys {
        Rekeys { next_at: random.between(4 * SECOND, 20 * SECOND), ..Rekeys::default() }
    }

    /// Returns the commands that give the founders a CA, their listed keys and the first token.
    pub(crate) fn first_commands(&mut self, founders: &[Node]) -> Vec<Command> {
        self.issuers = founders.iter().map(|node| (node.id.clone(), FIRST_CA.to_owned())).collect();
        let keys = founders.iter().map(|node| list_key(&node.id));
        keys.chain([Command::EstablishTrust(ca(FIRST_CA)), self.issue_token()]).collect()
    }

    fn issue_token(&mut self) -> Command {
        self.n_tokens += 1;
        let (name, secret_hash) = token(self.n_tokens);
        Command::IssueToken(Box::new(NewToken {
            name,
            secret_hash,
            rights: Rights::local(),
            ttl: None,
        }))
    }
}

impl Plan {
    /// Turns a drawn plan into one of this scenario. Wrong clocks would only pause the ACME client.
    pub(crate) fn with_rekeys(self, random: &mut Random) -> Plan {
        let founders = [3, 4, 5][random.weighted(&[1, 1, 1])];
        let drawn = FAULTS.iter().zip(&self.faults);
        let faults =
            drawn.map(|((fault, _), weight)| weight * u64::from(*fault != Fault::ClockJump));
        Plan {
            faults: faults.collect(),
            hosts: founders + 1,
            chaos: 45 * SECOND,
            clients: 1,
            think: (SECOND, 3 * SECOND),
            ..self.with_plain_cluster(founders)
        }
    }
}

pub(crate) fn advance_rekeys(world: &mut World) {
    let Some(mut scenario) = world.rekeys.take() else { return };
    if world.phase == Phase::Chaos && world.random.chance(150) {
        let holder = Owner::TokenHolder(world.random.between(1, scenario.n_tokens));
        let secret_hash = format!("{:064x}", world.random.id());
        let command = Command::IssueJoinToken { secret_hash, expires_at: WallMs(u64::MAX) };
        start_request(world, holder, RequestKind::Command(command), None);
    }
    if world.now >= scenario.next_at {
        // The operator gives up on a node that has not answered.
        world.requests.cancel(|owner| owner == Owner::Rekey);
        if world.phase == Phase::Chaos {
            operate_rekey(world, &mut scenario);
        }
    }
    world.rekeys = Some(scenario);
}

/// Begins a removal, or sends a rekey to a member that accepts it.
fn operate_rekey(world: &mut World, scenario: &mut Rekeys) -> Option<()> {
    // A join that loses its token would stay in the state for a quarter of an hour.
    if world.hosts.iter().any(|host| host.membership == Membership::Joining && host.node.is_none())
    {
        return None;
    }
    let answer =
        |host: &Host| Some((host.id, host.node.clone()?, host.running()?.published.clone()?));
    let answering = Vec::from_iter(world.hosts.iter().filter_map(answer));
    let (host, me, state) = world.random.pick(&answering)?;
    if scenario.stolen.is_none() && faults::may_remove(world) && world.random.chance(500) {
        scenario.stolen = world.ledger.newest.nodes.get(&me).cloned();
        if world.plan.bug != Some(Bug::EarlyRekey) {
            admin::begin_removal(world, host, Leaving::Force);
        }
        return None;
    }
    let name = format!("ca-{}", scenario.barred.len());
    let command = decide_rekey(world, scenario, &me, &state, ca(&name))?;
    let removed =
        state.tombstones.values().filter(|gone| !gone.rejoined).map(|gone| gone.node.clone());
    let stolen = scenario.stolen.take().map(|node| node.id.clone());
    scenario.barred.insert(name, removed.chain(stolen).collect());
    scenario.next_at = world.now + world.random.between(SECOND, 20 * SECOND);
    world.acme_ca.n_rekeys += 1;
    start_request(world, Owner::Rekey, RequestKind::Command(command), Some(host));
    start_request(world, Owner::Operator, RequestKind::Command(scenario.issue_token()), None);
    Some(())
}

fn decide_rekey(
    world: &World,
    scenario: &Rekeys,
    me: &NodeId,
    state: &State,
    trust: ClusterCaPem,
) -> Option<Command> {
    let mut request = RekeyRequest::default();
    if let Some(stolen) = &scenario.stolen
        && world.plan.bug != Some(Bug::EarlyRekey)
    {
        // Hosts join again under their names, and a daemon would begin with a consistent read.
        state.tombstones.values().find(|gone| gone.node == stolen.id && !gone.rejoined)?;
        request.remove.push(stolen.name.to_string());
    }
    let away = state.nodes.values().filter(|node| node.status != NodeStatus::Ready);
    request.keep = away.map(|node| node.name.to_string()).collect();
    let now = state.cluster_time();
    Rekeying { request: &request, state, me, suspects: &BTreeSet::new(), now }.command(trust).ok()
}

/// Returns the certificate on a host's disk, which never expires.
pub(crate) fn certificate_of(world: &World, host: HostId) -> Certificate {
    let issuer = issuer_of(world, host).cloned();
    Certificate { issuer, ..Certificate::unnamed(WallMs(0)..=WallMs(u64::MAX)) }
}

fn issuer_of(world: &World, host: HostId) -> Option<&String> {
    world.rekeys.as_ref()?.issuers.get(world.host(host).node.as_ref()?)
}

/// Has the leader sign with the CA in its state. Returns `None` if the renewal fails.
pub(crate) fn renew(
    world: &mut World,
    caller: Incarnation,
    leader: &NodeId,
    new_ca: Option<String>,
) -> Option<Input> {
    let host = caller.host;
    let node = world.host(host).node.clone()?;
    let signer = world.host_of(leader)?;
    let view = world.host(signer).running()?.member.view();
    let issuer = view.state.cluster_ca()?.certificate.clone();
    let is_answered = signer == host || (world.passes(host, signer) && world.passes(signer, host));
    if !is_answered || !view.is_leader() || new_ca.is_some_and(|wanted| wanted != issuer) {
        return None;
    }
    // A simulated join lists no key.
    if view.state.nodes.get(&node)?.key.is_none() {
        start_request(world, Owner::Operator, RequestKind::Command(list_key(&node)), None);
    }
    world.rekeys.as_mut()?.issuers.insert(node, issuer);
    Some(Input::CertificateChanged(certificate_of(world, host)))
}

/// Adds the token of a request's owner, if that has one.
pub(crate) fn with_token(owner: Owner, envelope: Envelope) -> Envelope {
    let Owner::TokenHolder(number) = owner else { return envelope };
    let (identity, secret_hash) = token(number);
    Envelope { identity, token: Some(Token::id_of(&secret_hash)), ..envelope }
}

/// Returns the name of a token, and the hash of its secret.
fn token(number: u64) -> (Identity, String) {
    (Identity::new(format!("token-{number}")), format!("{number:032x}").repeat(2))
}

fn ca(name: &str) -> ClusterCaPem {
    ClusterCaPem { certificate: name.to_owned(), key: format!("key of {name}") }
}

fn list_key(node: &NodeId) -> Command {
    Command::RecordCertificate {
        node: node.clone(),
        serial: "1".to_owned(),
        key: Some(node.to_string()),
    }
}
