//! Derives the tunnel's MTU from that of the routes to the peers.

use crate::settings::{MTU_CAP, MTU_FLOOR, OVERHEAD};

/// Returns the underlay MTU minus the tunnel overhead, clamped to the floor and the cap.
pub(crate) fn allowed_by(underlay: Option<u32>) -> u16 {
    let Some(underlay) = underlay else { return MTU_CAP };
    u16::try_from(underlay.saturating_sub(OVERHEAD)).unwrap_or(MTU_CAP).clamp(MTU_FLOOR, MTU_CAP)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mtu_is_the_underlay_mtu_minus_the_overhead() {
        let underlays = [1500, 1460, 1400, 1280, 1124, 576, 9000, 100_000];
        let mtus = underlays.map(|underlay| allowed_by(Some(underlay)));
        assert_eq!(mtus, [1420, 1380, 1320, 1200, 1044, 1000, 1420, 1420]);
    }
}
