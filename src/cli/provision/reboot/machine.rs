//! [`Machine`]: the commands of a reboot that run on the host, over SSH.

use super::plan::HostFacts;
use super::step::Look;
use crate::provision::members::Member;
use crate::provision::system::fact;
use crate::{Failure, Outcome};
use jaco_model::{ErrorCode, level};

/// Prints the facts as `key=value`, and each line of crypttab(5) as `disk=LINE`.
const FACTS: &str = r#"echo
echo "boot=$(cat /proc/sys/kernel/random/boot_id)"
echo "unit=$(systemctl is-enabled jaco.service)"
if test -f /etc/crypttab; then sed 's/^/disk=/' /etc/crypttab; fi"#;

/// Reboots only in the boot `$1`, so that two commands cannot reboot a host twice.
const REBOOT: &str =
    r#"if test "$(cat /proc/sys/kernel/random/boot_id)" = "$1"; then systemctl reboot; fi"#;

/// The options of crypttab(5) with which a boot asks for no passphrase.
const UNATTENDED: [&str; 7] =
    ["_netdev", "keyscript", "noauto", "pkcs11-uri", "swap", "tmp", "tpm2-device"];

/// A host that may be rebooted.
pub(super) struct Machine<'a> {
    member: &'a Member<'a>,
    /// As they were when the command began.
    pub(super) facts: HostFacts,
}

impl<'a> Machine<'a> {
    pub(super) fn inspect(member: &'a Member<'a>) -> Result<Machine<'a>, Failure> {
        let output = member.host.shell(FACTS, &[])?;
        let boot_id = boot_id_in(&output, &member.name)?;
        let can_tell = member.report.feature_level > level::FLOOR;
        let mut disks = output.lines().filter_map(|line| line.strip_prefix("disk="));
        let facts = HostFacts {
            name: member.name.clone(),
            wants_reboot: can_tell.then_some(member.report.wants_reboot.is_some()),
            // A container on the host has its boot id too.
            runs_this_command: jaco_kit::boot_id().is_some_and(|own| own == boot_id),
            lacks_start_at_boot: fact(&output, "unit") == "disabled",
            needs_passphrase: disks.any(needs_passphrase),
            boot_id,
        };
        Ok(Machine { member, facts })
    }

    pub(super) fn boot_id(&self) -> Result<String, Failure> {
        boot_id_in(&self.member.host.shell(FACTS, &[])?, &self.facts.name)
    }

    /// Asks systemd for a reboot, unless the boot `boot_id` has ended.
    pub(super) fn reboot(&self, boot_id: &str) -> Outcome {
        match self.member.host.shell(REBOOT, &[boot_id]) {
            // The shutdown may end the connection before the answer. The boot id tells.
            Err(failure) if failure.is(ErrorCode::Unreachable) => Ok(()),
            Err(Failure::Fault(mut body)) => {
                body.error.message =
                    format!("`systemctl reboot` has failed: {}", body.error.message);
                Err(Failure::Fault(body))
            }
            outcome => outcome.map(drop),
        }
    }

    /// Finds a boot id other than `old`. A host that boots may refuse a login in any way.
    pub(super) fn look_for_boot(&self, old: &str) -> Look<String> {
        match self.boot_id() {
            Ok(boot_id) if boot_id != old => Look::Found(boot_id),
            Ok(_) => Look::Waiting("the host has not shut down".to_owned()),
            Err(_) => Look::Waiting(self.with_passphrase("the host does not accept SSH")),
        }
    }

    /// Finds the daemon of this boot. After a quick one, the others may not have missed the node.
    pub(super) fn look_for_daemon(&self) -> Look<()> {
        match self.member.view() {
            Ok(view) if view.leader.is_some() && view.warnings.is_empty() => Look::Found(()),
            Ok(_) => Look::Waiting("its daemon has no leader".to_owned()),
            Err(_) => Look::Waiting(self.with_passphrase("its daemon does not answer")),
        }
    }

    fn with_passphrase(&self, obstacle: &str) -> String {
        if !self.facts.needs_passphrase {
            return obstacle.to_owned();
        }
        format!(
            "{obstacle}; enter the passphrase of its disk at its console, or with \
             `systemd-tty-ask-password-agent` there"
        )
    }
}

fn boot_id_in(output: &str, host: &str) -> Result<String, Failure> {
    let boot_id = fact(output, "boot");
    if boot_id.is_empty() {
        return Err(Failure::internal(format!("{host}: cannot read the boot id")));
    }
    Ok(boot_id)
}

/// Returns true for a line of crypttab(5) whose disk has no key but a passphrase.
fn needs_passphrase(line: &str) -> bool {
    let mut fields = line.split_whitespace();
    if fields.next().is_none_or(|name| name.starts_with('#')) {
        return false;
    }
    let has_key_file = fields.nth(1).is_some_and(|key| !["none", "-"].contains(&key));
    let options = fields.next().unwrap_or_default().split(',');
    let mut names = options.filter_map(|option| option.split('=').next());
    !has_key_file && !names.any(|name| UNATTENDED.contains(&name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_disk_without_another_key_needs_a_passphrase() {
        for line in ["secure LABEL=secure none luks,nofail", "root /dev/sda2", "a /dev/sdb - luks"]
        {
            assert!(needs_passphrase(line), "{line}");
        }
        for line in [
            "",
            "# <target name> <source device> <key file> <options>",
            "secure LABEL=secure none luks,tpm2-device=auto",
            "secure LABEL=secure none luks,_netdev",
            "data /dev/sdb /etc/keys/data luks",
        ] {
            assert!(!needs_passphrase(line), "{line}");
        }
    }
}
