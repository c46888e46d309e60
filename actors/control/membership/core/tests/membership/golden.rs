//! Plays the scripts in `testdata/` on the core of the node `a`.
//!
//! | command | input |
//! |---|---|
//! | `open b2 …` | the ports open, with these members in the peers file, at port 2 |
//! | `replay INDEX a1 -b2 …` | a view during log replay, with members at port 1 and tombstones |
//! | `view INDEX LEADER a1 …` | a view after catching up; `-` is no leader |
//! | `list NODE INDEX a1 …` | a peer's member list, with members at port 3 |
//! | `rejoined NODE INDEX a1 …` | the same, which has this node's raft id as a former one |
//! | `address ADDRESS` | the transport advertises this address |
//! | `duplicate WORD` | another daemon `runs` as this node at port 3, or is `absent` |
//! | `silent NODE …` | the requests for the member list fail |
//! | `found NODE …` | the lookups end; these names lead from port 1 to port 4 |
//! | `standing NODE WORD` | a reply of the join API: `member`, `removed`, `unknown` or `silent` |
//! | `certificate FROM TO` | the transport uses a certificate for these days |
//! | `named HAS WANTS` | it uses one for days 0 to 90, with these lists of names |
//! | `lineage EPOCH` | the transport belongs to a lineage of this epoch |
//! | `report NODE FROM EPOCH …` | the node `FROM` responds for `NODE`, rescued into these epochs |
//! | `unreported NODE` | the request for a lineage fails |
//! | `hello EPOCH` | a member dials with this epoch |
//! | `refused` | the renewal fails |
//! | `wait` | time passes until a wakeup has effects |

use crate::rescue::{recovery, report};
use crate::{at, record, view};
use jaco_fixtures::golden;
use jaco_kit_core::Core;
use jaco_membership_core::messages::{MemberList, PeerRecord, Standing};
use jaco_membership_core::{Certificate, Effect, Input, Lookup, MembershipCore, Peer};
use jaco_model::WallMs;

const HOUR: u64 = 3_600_000;

/// The raft id that gives a renewal no jitter.
const RAFT_ID: u64 = 50;

#[test]
fn scripts_have_their_recorded_effects() {
    golden::check_scripts("tests/testdata", |script| {
        let mut core = MembershipCore::new(RAFT_ID);
        let mut now = 0;
        golden::play(script, |commands| {
            commands.iter().map(|command| run(&mut core, &mut now, command)).collect()
        })
    });
}

fn run(core: &mut MembershipCore, now: &mut u64, command: &str) -> String {
    let words: Vec<&str> = command.split(' ').collect();
    let mut effects = Vec::new();
    if words == ["wait"] {
        while effects.is_empty() {
            let Some(deadline) = core.deadline() else { return "idle\n".to_owned() };
            *now = deadline.0;
            effects = core.wake(at(*now));
        }
    } else {
        effects = core.step_all(at(*now), inputs(&words));
    }
    let time = match *now / HOUR {
        0 => format!("{} s", *now / 1_000),
        hours => format!("day {} hour {}", hours / 24, hours % 24),
    };
    effects.iter().map(|effect| format!("{time}: {}\n", describe(effect))).collect()
}

fn inputs(words: &[&str]) -> Vec<Input> {
    let number = |word: &str| word.parse::<u64>().expect("a number");
    let records = |words: &[&str], port| words.iter().map(|word| record(word, port)).collect();
    let day = |word| WallMs(number(word) * 24 * HOUR);
    vec![match words {
        ["open", stored @ ..] => Input::PortsOpened(records(stored, 2)),
        ["replay", index, members @ ..] => {
            Input::Observed(view(number(index), members, false, None))
        }
        ["view", index, leader, members @ ..] => {
            let leader = Some(*leader).filter(|leader| *leader != "-");
            Input::Observed(view(number(index), members, true, leader))
        }
        ["list", node, index, members @ ..] => {
            let list = MemberList::new(number(index), records(members, 3));
            Input::MembersReported((*node).into(), Some(list))
        }
        ["rejoined", node, index, members @ ..] => {
            let mut list = MemberList::new(number(index), records(members, 3));
            list.former_raft_ids.push(RAFT_ID);
            Input::MembersReported((*node).into(), Some(list))
        }
        ["address", address] => Input::AddressSet((*address).to_owned()),
        ["duplicate", "runs"] => Input::DuplicateReported(Some(record("a1", 3))),
        ["duplicate", "absent"] => Input::DuplicateReported(None),
        ["silent", nodes @ ..] => {
            return nodes.iter().map(|node| Input::MembersReported((*node).into(), None)).collect();
        }
        ["found", nodes @ ..] => {
            let found = |node: &&str| {
                let name = (*node).into();
                let known = format!("{node}:1");
                (Lookup { node: (*node).into(), name, known }, format!("{node}:4"))
            };
            Input::LookedUp(nodes.iter().map(found).collect())
        }
        ["standing", node, word] => {
            let all = [Standing::Member, Standing::Removed, Standing::Unknown];
            let standing =
                all.into_iter().find(|standing| format!("{standing:?}").to_lowercase() == *word);
            Input::StandingReported((*node).into(), standing)
        }
        ["certificate", from, to] => {
            Input::CertificateChanged(Certificate::unnamed(day(from)..=day(to)))
        }
        ["named", names, wanted] => {
            let set =
                |list: &str| list.split(',').filter(|item| *item != "-").map(Into::into).collect();
            Input::CertificateChanged(Certificate {
                validity: day("0")..=day("90"),
                issuer: None,
                names: set(names),
                wanted_names: set(wanted),
            })
        }
        ["lineage", epoch] => Input::LineageSet(recovery(number(epoch), 0).lineage),
        ["report", node, from, epochs @ ..] => {
            let recoveries = epochs.iter().map(|epoch| recovery(number(epoch), 0)).collect();
            Input::LineageReported((*node).into(), Some(report(from, recoveries)))
        }
        ["unreported", node] => Input::LineageReported((*node).into(), None),
        ["hello", epoch] => Input::EpochSeen(number(epoch)),
        ["refused"] => Input::RenewalFailed,
        _ => panic!("unknown command {words:?}"),
    }]
}

pub(crate) fn describe(effect: &Effect) -> String {
    let key =
        |listed: &Option<String>| listed.as_ref().map(|key| format!("={key}")).unwrap_or_default();
    let record = |record: &PeerRecord| {
        format!("{}{}{} at {}", record.node, record.raft_id, key(&record.key), record.address)
    };
    let peer = |peer: &Peer| {
        let others = if peer.is_current { "" } else { "*" };
        format!("{} [{}{others}]", record(&peer.record), peer.serials.join(" "))
    };
    let list = |items: Vec<String>| items.join(", ");
    match effect {
        Effect::SetRoster(peers) => format!("roster {}", list(peers.iter().map(peer).collect())),
        Effect::StorePeers(peers) => format!("store {}", list(peers.iter().map(record).collect())),
        Effect::QueryMembers(node) => format!("query the members of {node}"),
        Effect::LookUp(lookups) => {
            format!(
                "look up {}",
                list(lookups.iter().map(|lookup| lookup.name.to_string()).collect())
            )
        }
        Effect::QueryStanding { address, key: pin, .. } => {
            format!("query the standing at {address}{}", key(pin))
        }
        Effect::QueryLineage(peer) => format!("query the lineage at {}", peer.api_address),
        Effect::QueryDuplicate(listed) => format!("look for a duplicate at {}", listed.address),
        Effect::ListenAlso(candidates) => format!("listen on {candidates:?}"),
        Effect::RequestConnections { candidates, .. } => format!("ask for {candidates:?}"),
        Effect::Adopt(kept) => format!("adopt {}", kept.ip),
        Effect::Fence(fence) => format!("fence {fence:?}"),
        Effect::AllowCampaign => "allow a campaign".to_owned(),
        Effect::Yield { epoch, .. } => format!("yield to epoch {epoch}"),
        Effect::Leave { confirmations } => format!("leave after {confirmations} confirmations"),
        Effect::Renew { leader, .. } => format!("renew through {leader}"),
        Effect::ConfirmRekey(rekey) => format!("confirm the rekey {rekey}"),
        Effect::Log(notice) => format!("log {notice:?}"),
    }
}
