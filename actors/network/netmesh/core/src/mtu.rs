//! Path MTU discovery: derives the tunnel MTU from the underlay MTU and from lost MTU probes.

use crate::settings::{MTU_CAP, MTU_FLOOR, MTU_STEP, OVERHEAD};

/// State of the path MTU discovery.
#[derive(Clone, Debug, Default)]
pub(crate) struct PathMtu {
    /// Smallest MTU of the routes to the peers.
    underlay: Option<u32>,
    /// Bytes subtracted because of lost probes since the underlay MTU last changed.
    lowered: u16,
}

impl PathMtu {
    /// Records the underlay MTU. A different value restarts the discovery.
    pub(crate) fn set_underlay(&mut self, mtu: Option<u32>) {
        if mtu.is_some() && mtu != self.underlay {
            self.underlay = mtu;
            self.lowered = 0;
        }
    }

    /// Returns the underlay MTU minus the tunnel overhead, clamped to the floor and the cap.
    pub(crate) fn path(&self) -> u16 {
        let mtu = self.underlay.unwrap_or(u32::from(MTU_CAP) + OVERHEAD).saturating_sub(OVERHEAD);
        u16::try_from(mtu).unwrap_or(MTU_CAP).clamp(MTU_FLOOR, MTU_CAP)
    }

    /// Returns the MTU to use. A configured MTU (`is_fixed`) ignores the underlay, but lost probes
    /// still lower it.
    pub(crate) fn mtu(&self, desired: u16, is_fixed: bool) -> u16 {
        let top = if is_fixed { desired } else { desired.min(self.path()) };
        top.saturating_sub(self.lowered).max(top.min(MTU_FLOOR))
    }

    /// Lowers the MTU by one step and returns it; `None` if it is already at the floor.
    pub(crate) fn lower(&mut self, desired: u16, is_fixed: bool) -> Option<u16> {
        let before = self.mtu(desired, is_fixed);
        self.lowered = self.lowered.saturating_add(MTU_STEP);
        let after = self.mtu(desired, is_fixed);
        (after < before).then_some(after)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mtu_is_the_underlay_mtu_minus_the_overhead() {
        for (underlay, mtu) in
            [(1500, 1420), (1460, 1380), (1400, 1320), (1280, 1280), (9000, 1420), (65_536, 1420)]
        {
            let mut path_mtu = PathMtu::default();
            path_mtu.set_underlay(Some(underlay));
            assert_eq!(path_mtu.mtu(MTU_CAP, false), mtu, "{underlay}");
        }
        let mut jumbo = PathMtu::default();
        jumbo.set_underlay(Some(9000));
        assert_eq!(jumbo.mtu(8920, true), 8920);
    }

    #[test]
    fn lost_probes_lower_the_mtu_until_the_underlay_changes() {
        let mut path_mtu = PathMtu::default();
        path_mtu.set_underlay(Some(1500));
        let steps: Vec<u16> = std::iter::from_fn(|| path_mtu.lower(MTU_CAP, false)).collect();
        assert_eq!(steps, [1400, 1380, 1360, 1340, 1320, 1300, 1280]);
        path_mtu.set_underlay(None);
        path_mtu.set_underlay(Some(1500));
        assert_eq!(path_mtu.mtu(MTU_CAP, false), 1280);
        path_mtu.set_underlay(Some(1460));
        assert_eq!(path_mtu.mtu(MTU_CAP, false), 1380);
    }
}
