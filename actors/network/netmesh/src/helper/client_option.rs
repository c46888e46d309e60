//! Hides the client address option from gotatun, which drops incoming packets with IPv4 options.
//!
//! A masked packet claims a header of 20 bytes and has the reserved flag set. Its checksum is not
//! updated: gotatun does not check it, and it is right again after unmasking.

use jaco_model::client_address::{ClientOption, VERSION_AND_LENGTH};

const WITHOUT_OPTIONS: u8 = 0x45;
/// Offset of the flags in an IPv4 header.
const FLAGS: usize = 6;
const RESERVED_FLAG: u8 = 0x80;

pub(super) fn mask(packet: &mut [u8]) {
    if has_masked_option(packet) && packet[0] == VERSION_AND_LENGTH {
        packet[0] = WITHOUT_OPTIONS;
        packet[FLAGS] |= RESERVED_FLAG;
    }
}

pub(super) fn unmask(packet: &mut [u8]) {
    if has_masked_option(packet)
        && packet[0] == WITHOUT_OPTIONS
        && packet[FLAGS] & RESERVED_FLAG != 0
    {
        packet[0] = VERSION_AND_LENGTH;
        packet[FLAGS] &= !RESERVED_FLAG;
    }
}

fn has_masked_option(packet: &[u8]) -> bool {
    packet.get(20..24) == Some(&ClientOption::Masked.prefix())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_masked_form_is_hidden_and_every_packet_arrives_unchanged() {
        for (first, option, on_the_way) in [
            (VERSION_AND_LENGTH, ClientOption::Masked, WITHOUT_OPTIONS),
            (VERSION_AND_LENGTH, ClientOption::Plain, VERSION_AND_LENGTH),
            // Ports that happen to look like the option.
            (WITHOUT_OPTIONS, ClientOption::Masked, WITHOUT_OPTIONS),
        ] {
            let sent = [vec![first], vec![0; 19], option.encode([192, 0, 2, 1].into())].concat();
            let mut packet = sent.clone();
            mask(&mut packet);
            assert_eq!(packet[0], on_the_way);
            unmask(&mut packet);
            assert_eq!(packet, sent);
        }
    }
}
