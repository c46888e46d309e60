//! Golden scripts and property tests of the planner.
//!
//! Each `testdata/plan/*.txt` holds a script, `----`, and its output; `UPDATE_GOLDEN=1` rewrites the
//! outputs. A line of the script is one of
//!
//! ```text
//! NAME [voter|learner] [zone=Z] [ready|joining|down|leaving|stranger] [silent] [fit] [close] [lost]
//! leader NAME
//! even            the number of voters has been even for long
//! run             applies planned steps until there are none
//! ```
//!
//! A line with a name sets the listed attributes of that member. `fit` implies `close`.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use proptest::prelude::*;

use super::{MemberView, Plan, RaftRole, View, plan, target_voters};
use crate::input::{MemberChange, MemberStatus};

#[test]
fn plans_are_as_recorded() {
    jaco_fixtures::golden::check_scripts("testdata/plan", |text| {
        let (script, _) = text.split_once("----\n").unwrap_or((text, ""));
        format!("{script}----\n{}", run_script(script))
    });
}

fn run_script(script: &str) -> String {
    let mut view = empty();
    let mut out = String::new();
    for line in script.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let words: Vec<&str> = line.split(' ').collect();
        match words[..] {
            ["#", ..] => {}
            ["leader", name] => view.leader = member(&mut view, name).raft_id,
            ["even"] => view.is_even_for_long = true,
            ["run"] => run(&mut view, &mut out),
            [name, ..] => {
                let member = member(&mut view, name);
                words[1..].iter().for_each(|word| describe(member, word));
            }
            [] => {}
        }
    }
    out
}

fn run(view: &mut View, out: &mut String) {
    for _ in 0..40 {
        let step = plan(view);
        let name = |id| view.members.iter().find(|s| s.raft_id == id).unwrap().name.clone();
        let text = match step {
            Plan::Settled => "settled".to_owned(),
            Plan::Wait => "wait".to_owned(),
            Plan::TransferLeadership(to) => format!("hand over to {}", name(to)),
            Plan::Change(MemberChange::AddVoter(id)) => format!("promote {}", name(id)),
            Plan::Change(MemberChange::Remove(id)) => format!("remove {}", name(id)),
            Plan::Change(MemberChange::AddLearner(id)) => {
                let is_new =
                    view.members.iter().any(|s| s.raft_id == id && s.role == RaftRole::Absent);
                format!("{} {}", if is_new { "add" } else { "demote" }, name(id))
            }
        };
        perform(view, step);
        writeln!(out, "{text:<20} {}", voters(view).join(" ")).unwrap();
        if matches!(step, Plan::Settled | Plan::Wait) {
            return;
        }
    }
    out.push_str("no end\n");
}

fn empty() -> View {
    View { leader: 0, members: Vec::new(), is_even_for_long: false, may_transfer: true }
}

fn member<'a>(view: &'a mut View, name: &str) -> &'a mut MemberView {
    let found = view.members.iter().position(|member| member.name == name);
    let at = found.unwrap_or_else(|| {
        let raft_id = view.members.len() as u64 + 1;
        view.members.push(MemberView {
            raft_id,
            name: name.to_owned(),
            zone: String::new(),
            status: Some(MemberStatus::Ready),
            role: RaftRole::Absent,
            is_active: true,
            is_caught_up: false,
            is_promotable: false,
            is_replaceable: false,
            matched: raft_id,
        });
        view.members.len() - 1
    });
    &mut view.members[at]
}

fn describe(member: &mut MemberView, word: &str) {
    match word {
        "voter" => member.role = RaftRole::Voter,
        "learner" => member.role = RaftRole::Learner,
        "ready" => (member.status, member.is_active) = (Some(MemberStatus::Ready), true),
        "joining" => member.status = Some(MemberStatus::Joining),
        "leaving" => member.status = Some(MemberStatus::Leaving),
        "stranger" => member.status = None,
        "down" => {
            member.status = Some(MemberStatus::Down);
            member.is_active = false;
            member.is_caught_up = false;
            member.is_promotable = false;
        }
        "silent" => {
            member.is_active = false;
            member.is_caught_up = false;
            member.is_promotable = false;
        }
        "close" => member.is_caught_up = true,
        "fit" => (member.is_caught_up, member.is_promotable) = (true, true),
        "lost" => member.is_replaceable = true,
        zone => {
            zone.strip_prefix("zone=").expect("a word of the script").clone_into(&mut member.zone)
        }
    }
}

fn perform(view: &mut View, step: Plan) {
    let (id, role) = match step {
        Plan::Settled | Plan::Wait => return,
        Plan::TransferLeadership(to) => {
            view.leader = to;
            return;
        }
        Plan::Change(MemberChange::AddVoter(id)) => (id, RaftRole::Voter),
        Plan::Change(MemberChange::AddLearner(id)) => (id, RaftRole::Learner),
        Plan::Change(MemberChange::Remove(id)) => (id, RaftRole::Absent),
    };
    view.members.iter_mut().find(|member| member.raft_id == id).unwrap().role = role;
    // A view has only members of the roster or the list.
    view.members.retain(|member| member.status.is_some() || member.role != RaftRole::Absent);
}

fn voters(view: &View) -> Vec<&str> {
    let voters = view.members.iter().filter(|member| member.role == RaftRole::Voter);
    let mut names: Vec<&str> = voters.map(|member| member.name.as_str()).collect();
    names.sort_unstable();
    names
}

fn has_live_majority(view: &View) -> bool {
    let voters = || view.members.iter().filter(|member| member.role == RaftRole::Voter);
    let is_live = |member: &&MemberView| {
        member.raft_id == view.leader
            || (member.is_active && member.status != Some(MemberStatus::Down))
    };
    voters().filter(is_live).count() > voters().count() / 2
}

fn any_member() -> impl Strategy<Value = (Option<MemberStatus>, RaftRole, bool, bool, u8)> {
    let status = prop::sample::select(vec![
        Some(MemberStatus::Ready),
        Some(MemberStatus::Ready),
        Some(MemberStatus::Ready),
        Some(MemberStatus::Joining),
        Some(MemberStatus::Down),
        Some(MemberStatus::Leaving),
        None,
    ]);
    let role = prop::sample::select(vec![
        RaftRole::Absent,
        RaftRole::Learner,
        RaftRole::Voter,
        RaftRole::Voter,
    ]);
    (status, role, any::<bool>(), any::<bool>(), 0..3_u8)
}

fn any_view() -> impl Strategy<Value = View> {
    (prop::collection::vec(any_member(), 1..10), 0..3_u8, any::<bool>()).prop_map(
        |(members, leader_leaves, can_grow)| {
            let mut view = empty();
            for (n, (status, role, flag, is_replaceable, zone)) in members.into_iter().enumerate() {
                let member = member(&mut view, &format!("n{n}"));
                member.status = status;
                member.role = role;
                member.zone = zone.to_string();
                member.is_active = match status {
                    Some(MemberStatus::Down) => false,
                    Some(MemberStatus::Ready) => true,
                    _ => flag,
                };
                member.is_replaceable = status == Some(MemberStatus::Down) && is_replaceable;
                member.is_promotable = status == Some(MemberStatus::Ready) && can_grow;
                member.is_caught_up =
                    member.is_promotable || (member.is_active && role == RaftRole::Voter);
            }
            view.leader = 1;
            view.members[0].role = RaftRole::Voter;
            view.members[0].is_active = true;
            let leaves = leader_leaves == 0;
            view.members[0].status =
                Some(if leaves { MemberStatus::Leaving } else { MemberStatus::Ready });
            view.members
                .retain(|member| member.status.is_some() || member.role != RaftRole::Absent);
            view
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2_000, failure_persistence: None, ..ProptestConfig::default() })]

    /// Starting from a live majority, planning terminates, keeps the majority at every step, never
    /// demotes the leader, and is stable at the end.
    #[test]
    fn plans_end_and_keep_the_majority(start in any_view()) {
        prop_assume!(has_live_majority(&start));
        let mut view = start.clone();
        let mut steps = Vec::new();
        loop {
            let step = plan(&view);
            if step == Plan::Wait && !view.is_even_for_long {
                view.is_even_for_long = true;
                continue;
            }
            if matches!(step, Plan::Wait | Plan::Settled) {
                prop_assert_eq!(plan(&view), step);
                break;
            }
            steps.push(step);
            prop_assert!(steps.len() < 60, "no end: {:?}", steps);
            if let Plan::Change(MemberChange::AddLearner(id) | MemberChange::Remove(id)) = step {
                prop_assert_ne!(id, view.leader);
            }
            perform(&mut view, step);
            prop_assert!(has_live_majority(&view), "{:?} of {:?}", step, steps);
        }
        prop_assert!(is_sound(&view), "ends at {:?} after {:?}", view, steps);
    }

    /// A healthy cluster reaches the target number of voters and includes every member.
    #[test]
    fn a_healthy_cluster_gets_its_voters(members in 1..10_usize, voters in 1..10_usize, zones in 1..4_usize) {
        let mut view = empty();
        for n in 0..members {
            let member = member(&mut view, &format!("n{n}"));
            member.role = if n < voters { RaftRole::Voter } else { RaftRole::Absent };
            member.zone = (n % zones).to_string();
member.is_promotable = true;
member.is_caught_up = true;
        }
        view.leader = 1;
        let mut evens = 0;
        while plan(&view) != Plan::Settled {
            let before = self::voters(&view).len();
            let step = plan(&view);
            prop_assert_ne!(step, Plan::Wait);
            perform(&mut view, step);
            let after = self::voters(&view).len();
            if after != before {
                evens = if after.is_multiple_of(2) { evens + 1 } else { 0 };
                prop_assert!(evens < 2, "even once at a time");
            }
        }
        prop_assert_eq!(self::voters(&view).len(), target_voters(members));
        prop_assert!(view.members.iter().all(|member| member.role != RaftRole::Absent));
        let mut by_zone = BTreeMap::<&str, usize>::new();
        for member in view.members.iter().filter(|member| member.role == RaftRole::Voter) {
            *by_zone.entry(&member.zone).or_default() += 1;
        }
        let most = by_zone.values().max().copied().unwrap_or(0);
        let fair = target_voters(members).div_ceil(zones.min(members)) + 1;
        prop_assert!(voters > 1 || most <= fair, "spread over zones: {by_zone:?}");
    }
}

/// Returns true if each remaining leaving, surplus or even-making voter is needed for the majority.
fn is_sound(view: &View) -> bool {
    let target = target_voters(view.members.iter().filter(|member| !is_leaving(member)).count());
    let voters = view.members.iter().filter(|member| member.role == RaftRole::Voter);
    let (leaving, staying): (Vec<&MemberView>, Vec<&MemberView>) =
        voters.partition(|member| is_leaving(member));
    let is_needed =
        |member: &&MemberView| member.raft_id == view.leader || !can_spare(view, member);
    let is_right = staying.len() <= target && (!leaving.is_empty() || staying.len() % 2 == 1);
    target == 0 || (leaving.iter().all(is_needed) && (is_right || staying.iter().all(is_needed)))
}

fn is_leaving(member: &MemberView) -> bool {
    matches!(member.status, None | Some(MemberStatus::Leaving))
}

fn can_spare(view: &View, member: &MemberView) -> bool {
    let mut without = view.clone();
    without.members.iter_mut().find(|other| other.raft_id == member.raft_id).unwrap().role =
        RaftRole::Learner;
    has_live_majority(&without)
}
