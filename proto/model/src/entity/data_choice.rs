//! [`DataChoice`]: the flags of an apply that an approval can carry, and the refusals that offer them.

use crate::Fault;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// A person's decision about data that exists. Each is the flag of `apply` with that name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum DataChoice {
    AdoptVolumes,
    NewVolumes,
    DiscardWrites,
    /// With the name of a backup target.
    RestoreFrom(String),
    UpgradeData,
}

impl DataChoice {
    /// The detail of a fault that lists the flags which settle it, separated by commas.
    pub const DETAIL: &str = "choices";

    /// Records that each of `choices` would settle the fault.
    pub fn offer(fault: Fault, choices: &[DataChoice]) -> Fault {
        let flags = Vec::from_iter(choices.iter().map(ToString::to_string));
        fault.with(DataChoice::DETAIL, flags.join(","))
    }

    pub fn offered_by(fault: &Fault) -> Vec<DataChoice> {
        let flags = fault.detail(DataChoice::DETAIL).unwrap_or_default();
        flags.split(',').filter_map(DataChoice::parse).collect()
    }

    fn parse(flag: &str) -> Option<DataChoice> {
        match flag {
            "--adopt-volumes" => Some(DataChoice::AdoptVolumes),
            "--new-volumes" => Some(DataChoice::NewVolumes),
            "--discard-writes" => Some(DataChoice::DiscardWrites),
            "--upgrade-data" => Some(DataChoice::UpgradeData),
            _ => Some(DataChoice::RestoreFrom(flag.strip_prefix("--restore-from ")?.to_owned())),
        }
    }

    /// Returns true if both set the same option of an apply, which has only one value.
    pub fn excludes(&self, other: &DataChoice) -> bool {
        use DataChoice::{AdoptVolumes, DiscardWrites, NewVolumes, RestoreFrom, UpgradeData};
        match self {
            AdoptVolumes | NewVolumes => matches!(other, AdoptVolumes | NewVolumes),
            DiscardWrites | UpgradeData => other == self,
            RestoreFrom(_) => matches!(other, RestoreFrom(_)),
        }
    }
}

impl fmt::Display for DataChoice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DataChoice::AdoptVolumes => f.write_str("--adopt-volumes"),
            DataChoice::NewVolumes => f.write_str("--new-volumes"),
            DataChoice::DiscardWrites => f.write_str("--discard-writes"),
            DataChoice::UpgradeData => f.write_str("--upgrade-data"),
            DataChoice::RestoreFrom(target) => write!(f, "--restore-from {target}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ErrorCode;

    #[test]
    fn a_fault_gives_back_the_choices_that_it_offers() {
        use DataChoice::{AdoptVolumes, DiscardWrites, NewVolumes, RestoreFrom};
        let fault = Fault::new(ErrorCode::AlreadyExists, "there is data");
        assert!(DataChoice::offered_by(&fault).is_empty());
        let all = [RestoreFrom("offsite".into()), AdoptVolumes, NewVolumes, DiscardWrites];
        assert_eq!(DataChoice::offered_by(&DataChoice::offer(fault, &all)), all);
    }
}
