//! Adds and reads the further addresses of a host's link, such as one that moves between hosts.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::Value;

use crate::hosts::host::Host;
use crate::run::{output, run};

/// Returns the unique local IPv6 address that belongs to an address of a lab.
#[must_use]
pub fn ipv6_of(address: Ipv4Addr) -> Ipv6Addr {
    let [_, network, lab, host] = address.octets().map(u16::from);
    Ipv6Addr::new(0xfd00, network, lab, 0, 0, 0, 0, host)
}

impl Host {
    /// Runs `ip` with these words.
    pub fn ip(&self, words: &str) -> Result<()> {
        run(self.command("ip").args(words.split(' ')))
    }

    /// Gives the host the address [`ipv6_of`] its own, with the lab's /64.
    pub fn enable_ipv6(&self) -> Result<()> {
        self.ip(&format!("address add {}/64 dev eth0 nodad", ipv6_of(self.address())))
    }

    pub fn has_address(&self, address: IpAddr) -> Result<bool> {
        Ok(self.lifetime_of(address)?.is_some())
    }

    /// Returns the time until the kernel removes an address, or `None` if the host lacks it.
    pub fn lifetime_of(&self, address: IpAddr) -> Result<Option<Duration>> {
        let link = self.link()?;
        let mut rows = link["addr_info"].as_array().into_iter().flatten();
        let row = rows.find(|row| row["local"] == address.to_string());
        Ok(row.and_then(|row| row["valid_life_time"].as_u64()).map(Duration::from_secs))
    }

    pub fn mac_address(&self) -> Result<String> {
        Ok(self.link()?["address"].as_str().context("no MAC address")?.to_owned())
    }

    /// Removes the addresses that have a lifetime. No boot would add them again.
    pub(crate) fn remove_dynamic_addresses(&self) -> Result<()> {
        self.ip("address flush dev eth0 dynamic")
    }

    fn link(&self) -> Result<Value> {
        let shown = output(self.command("ip").args(["-json", "address", "show", "dev", "eth0"]))?;
        let mut links: Value = serde_json::from_str(&shown)?;
        Ok(links[0].take())
    }
}
