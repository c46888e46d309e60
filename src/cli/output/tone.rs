//! The colours of states in tables.

use super::upper;
use crate::Globals;
use jaco_endpoints::view::{
    CertificateState, DeploymentState, FollowState, NodeState, ReplicaState, RevisionState,
    RunState,
};
use std::fmt::Display;

/// The meaning of a state for an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tone {
    Good,
    Bad,
    /// Neither, or a state that this version does not know.
    Neutral,
}

/// A state that is shown in colour.
pub(crate) trait HasTone: Display {
    fn tone(&self) -> Tone;
}

/// Formats a state in capitals, in the colour of its tone.
pub(crate) fn state(globals: &Globals, state: &impl HasTone) -> String {
    coloured(globals, state, state.tone())
}

/// Formats a word in capitals: green if good, red if bad, otherwise yellow.
pub(crate) fn coloured(globals: &Globals, word: impl Display, tone: Tone) -> String {
    let text = upper(word);
    if !globals.is_coloured() {
        return text;
    }
    let colour = match tone {
        Tone::Good => 32,
        Tone::Bad => 31,
        Tone::Neutral => 33,
    };
    format!("\u{1b}[{colour}m{text}\u{1b}[0m")
}

impl HasTone for CertificateState {
    fn tone(&self) -> Tone {
        match self {
            CertificateState::Active => Tone::Good,
            CertificateState::Failed | CertificateState::Expired => Tone::Bad,
            _ => Tone::Neutral,
        }
    }
}

impl HasTone for DeploymentState {
    fn tone(&self) -> Tone {
        match self {
            DeploymentState::Active => Tone::Good,
            DeploymentState::Degraded | DeploymentState::Paused => Tone::Bad,
            _ => Tone::Neutral,
        }
    }
}

impl HasTone for FollowState {
    fn tone(&self) -> Tone {
        match self {
            FollowState::Current => Tone::Good,
            FollowState::Failed | FollowState::Blocked => Tone::Bad,
            _ => Tone::Neutral,
        }
    }
}

impl HasTone for NodeState {
    fn tone(&self) -> Tone {
        match self {
            NodeState::Ready => Tone::Good,
            NodeState::Down => Tone::Bad,
            _ => Tone::Neutral,
        }
    }
}

impl HasTone for ReplicaState {
    fn tone(&self) -> Tone {
        match self {
            ReplicaState::Running | ReplicaState::Completed => Tone::Good,
            ReplicaState::Failed | ReplicaState::Degraded | ReplicaState::Lost => Tone::Bad,
            _ => Tone::Neutral,
        }
    }
}

impl HasTone for RevisionState {
    fn tone(&self) -> Tone {
        match self {
            RevisionState::Active => Tone::Good,
            RevisionState::Failed => Tone::Bad,
            _ => Tone::Neutral,
        }
    }
}

impl HasTone for RunState {
    fn tone(&self) -> Tone {
        match self {
            RunState::Running | RunState::Succeeded => Tone::Good,
            RunState::Failed | RunState::Missed => Tone::Bad,
            _ => Tone::Neutral,
        }
    }
}
