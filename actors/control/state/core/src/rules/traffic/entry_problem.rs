//! The problems of the entry, in the words of `cluster status`, `why` and the alert.

use super::entry_candidates::exclusion;
use crate::State;
use jaco_model::entity::{AddressStatus, Node};
use jaco_model::{ErrorCode, Fault, Millis, WallMs};

impl State {
    /// Returns the reason why visitors may not reach the entry. The code is `unschedulable` if there
    /// is no candidate, `entry_conflict` for a stranger or a foreign record, `hook_failed` if the
    /// holder cannot take the address, or that of the provider's error.
    pub fn entry_problem(&self, now: WallMs) -> Option<Fault> {
        self.entry_settings()?;
        self.lack_of_candidates(now)
            .or_else(|| self.address_problem())
            .or_else(|| self.entry()?.names_problem.clone())
    }

    /// Returns true if the entry is where the settings want it: it is not about to move, its holder
    /// has the address, and its names have their records.
    pub fn is_entry_settled(&self, now: WallMs) -> bool {
        let (Some(settings), Some(entry), Some(holder)) =
            (self.entry_settings(), self.entry(), self.entry_holder())
        else {
            return false;
        };
        let status = self.entry_address_status(&holder.id);
        let is_held = matches!(status, Some(AddressStatus::Held { .. }));
        let has_records =
            entry.confirmed.is_some() && entry.confirmed == self.wanted_entry_records(now);
        self.entry_candidates(now).iter().any(|node| node.id == holder.id)
            && (settings.address.is_none() || is_held)
            && (settings.names.is_empty() || has_records)
            && entry.names_problem.is_none()
    }

    /// Returns the warning that the voter of two nodes holds the entry.
    pub fn entry_warning(&self, now: WallMs) -> Option<String> {
        let other = self.non_voter_of_two()?;
        let holder = self.entry_holder().filter(|holder| holder.voter)?;
        let is_candidate = self.entry_candidates(now).iter().any(|node| node.id == other.id);
        let outlook = match self.entry_obstacle(other, now) {
            Some(obstacle) if !is_candidate => format!("{} {}", other.name, obstacle.phrase()),
            _ => {
                let left = self.entry_returns_at()?.0.saturating_sub(now.0);
                format!("it moves to {} in {}", other.name, Millis::secs(left.div_ceil(1_000)))
            }
        };
        Some(format!(
            "the entry cannot move if {} is lost, because that node is the only voter; {outlook}",
            holder.name
        ))
    }

    fn lack_of_candidates(&self, now: WallMs) -> Option<Fault> {
        // A drained holder goes on serving until there is another candidate.
        if !self.entry_candidates(now).is_empty()
            || self.awaits_entry_reports(now)
            || self.entry_holder().is_some_and(|holder| self.can_serve_entry(holder))
        {
            return None;
        }
        let message = format!("no node can hold the entry: {}", self.entry_obstacles(now));
        let hint = "bring one of these nodes back, or change the entry with `jaco cluster set`";
        Some(Fault::new(ErrorCode::Unschedulable, message).with("hint", hint))
    }

    /// Lists the nodes that are no candidates for the entry, each with the reason.
    pub fn entry_obstacles(&self, now: WallMs) -> String {
        let mut clauses = Vec::new();
        for node in self.nodes.values() {
            if let Some(obstacle) = self.entry_obstacle(node, now) {
                clauses.push(format!("{} {}", node.name, obstacle.phrase()));
            }
        }
        clauses.sort();
        clauses.join("; ")
    }

    fn can_serve_entry(&self, node: &Node) -> bool {
        let known = self.entry_settings().zip(self.entry_nodes.get(&node.id));
        self.is_alive(&node.id)
            && known.is_some_and(|(settings, record)| exclusion(settings, record).is_none())
    }

    fn address_problem(&self) -> Option<Fault> {
        let holder = self.entry_holder()?;
        let host = &holder.name;
        let fault = match self.entry_address_status(&holder.id)? {
            AddressStatus::Held { .. } => return None,
            AddressStatus::Conflict { address, mac } => {
                let (code, other, hint) = match self.former_holder_with_address() {
                    // This is no stranger, and `cluster set` goes on waiting.
                    Some(former) => (
                        ErrorCode::Conflict,
                        format!("{mac}, probably {},", former.name),
                        "a node whose daemon does not run keeps the address for up to 30 seconds",
                    ),
                    None => (
                        ErrorCode::EntryConflict,
                        mac.clone(),
                        "set an entry.address that is free and outside the range of the DHCP \
                         server, or remove it from the other host",
                    ),
                };
                let message = format!("{other} answers for {address}, so {host} does not take it");
                Fault::new(code, message).with("mac", mac).with("hint", hint)
            }
            AddressStatus::Failed { cause } => {
                let message = format!("{host} cannot take the entry's address: {cause}");
                let hint = format!("see `journalctl -u jaco` on {host}");
                Fault::new(ErrorCode::HookFailed, message).with("hint", hint)
            }
        };
        Some(fault.with_host(host))
    }

    /// Returns the previous holder, if it has not reported that it has dropped the address.
    fn former_holder_with_address(&self) -> Option<&Node> {
        let former = self.nodes.get(self.entry()?.previous.as_ref()?)?;
        let status = self.entry_address_status(&former.id);
        matches!(status, Some(AddressStatus::Held { .. })).then_some(former.as_ref())
    }
}
