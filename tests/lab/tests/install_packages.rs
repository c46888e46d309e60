//! An installation leaves no service enabled, also if apt fails.

#![cfg(test)]

use std::process::Command;

/// Empty system directories with one enabled service, and an apt that treats a service as Debian's
/// packages do. `$1` is the script under test, and `$2` the exit code of the installation.
const MACHINE: &str = r#"
for directory in /run /usr/sbin /etc; do mount --no-mtab -t tmpfs none $directory; done
export wants=/etc/systemd/system/multi-user.target.wants
mkdir -p $wants
ln -s /lib/systemd/system/ssh.service $wants
cat >/run/apt-get <<END
#!/bin/sh
test "\$2" = install || exit 0
ln -s /lib/systemd/system/docker.service $wants
/usr/sbin/policy-rc.d docker start || echo "policy \$?"
exit $2
END
chmod +x /run/apt-get
set +e
PATH=/run:$PATH sh -c "$1" sh docker.io
echo "exit $?"
ls $wants
ls /usr/sbin
"#;

#[test]
fn a_new_service_neither_starts_nor_stays_enabled() {
    for code in ["0", "100"] {
        let mut shell = Command::new("unshare");
        shell.args(["--mount", "sh", "-ec", MACHINE, "sh"]);
        shell.args([include_str!("../src/packages/install_packages.sh"), code]);
        let printed = jaco_lab::output(&mut shell).unwrap();
        assert_eq!(printed.trim_end(), format!("policy 101\nexit {code}\nssh.service"));
    }
}
