#!/bin/sh
# `install_packages.sh PACKAGE...` installs packages with apt, and leaves their services off.
#
# Debian starts and enables the service of a new package, such as Docker's. Labs start their own
# servers, and a Docker Engine of the machine would also change its firewall at each boot.
set -eu

policy=/usr/sbin/policy-rc.d
has_own_policy=false

# A unit is enabled by a link, also where systemd does not run.
enabling_links() {
    for link in /etc/systemd/system/*.wants/*; do
        if [ -L "$link" ]; then echo "$link"; fi
    done
}

disable() {
    unit=${1##*/}
    rm "$1"
    if [ -x "/etc/init.d/${unit%.service}" ]; then update-rc.d "${unit%.service}" disable; fi
    # The machine's own policy may have allowed the start.
    if [ -d /run/systemd/system ]; then systemctl stop "$unit"; fi
}

clean_up() {
    if $has_own_policy; then rm -f "$policy"; fi
    for link in $(enabling_links | grep --fixed-strings --line-regexp --invert-match "$earlier_links"); do
        disable "$link"
    done
}

earlier_links=$(enabling_links)
trap clean_up EXIT
trap 'exit 1' HUP INT TERM

if [ ! -e "$policy" ]; then
    # A package asks this program before it starts a service, and 101 forbids that.
    has_own_policy=true
    printf '#!/bin/sh\nexit 101\n' >"$policy"
    chmod 755 "$policy"
fi

# Ubuntu's needrestart would restart the machine's other services.
export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
apt-get --quiet update
apt-get --quiet install --yes --no-install-recommends --no-remove "$@"
