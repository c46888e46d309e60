# The functions that the scripts of the deb, the rpm and the apk call. Each may be run again.
# shellcheck shell=sh
set -e

config=/etc/jaco/jacod.yaml
# Exists from the first configuration of the package until its removal. dpkg's arguments do not tell
# an upgrade from an installation that follows a removal.
configured=/etc/jaco/.packaged

after_install() {
    is_upgrade=false
    if [ -e $configured ] || [ -f /etc/systemd/system/jaco.service ]; then is_upgrade=true; fi
    create_user
    [ -d /var/lib/jaco ] || install -d -o jaco -g jaco -m 711 /var/lib/jaco
    [ -d /etc/jaco ] || install -d -m 755 /etc/jaco
    [ -e $config ] || [ -L $config ] || install -g jaco -m 640 /usr/share/jaco/jacod.yaml $config
    [ -e $configured ] || take_over
    touch $configured
    if systemd_runs; then systemctl daemon-reload; fi
    if $is_upgrade; then upgrade; fi
}

before_removal() {
    # A unit that is masked or fails to stop must not prevent the removal.
    if systemd_runs; then systemctl stop jaco.socket jaco.service || true; fi
    stop_proxies
    if has systemctl; then systemctl --quiet disable jaco.service jaco.socket || true; fi
}

after_removal() {
    rm -f $configured
    # dpkg removes the directory if it is empty, because no other package has it.
    [ -d /usr/local/bin ] || install -d -m 755 /usr/local/bin
    if systemd_runs; then systemctl daemon-reload || true; fi
}

# A daemon that has died, or got SIGTERM without systemd, has left its proxies running.
stop_proxies() {
    for socket in /run/jaco/proxy/*.sock; do
        pid=$(basename "$socket" .sock)
        # The socket of a proxy that was killed stays, and another process may have its id.
        arguments=$(tr '\0' ' ' 2>/dev/null <"/proc/$pid/cmdline") || continue
        # The directory is spelled as in `unix_socket`, by default with /var/run.
        case $arguments in 'jacod proxy '*) kill "$pid" || true ;; esac
    done
}

# The unit does not start without group docker. A Docker that is installed later adopts the group.
create_user() {
    if has useradd; then
        for group in jaco docker; do
            getent group $group >/dev/null || groupadd --system $group
        done
        getent passwd jaco >/dev/null || useradd --system --gid jaco --home-dir /var/lib/jaco \
            --shell /sbin/nologin --comment 'JACO container orchestrator' jaco
        usermod --append --groups docker jaco
    else
        for group in jaco docker; do
            getent group $group >/dev/null || addgroup -S $group
        done
        getent passwd jaco >/dev/null ||
            adduser -S -D -H -G jaco -h /var/lib/jaco -s /sbin/nologin jaco
        id -Gn jaco | grep -qw docker || addgroup jaco docker
    fi
}

# Removes what `jaco install` has left. Its units would hide those of the package.
take_over() {
    for unit in jaco.service jaco.socket; do
        old=/etc/systemd/system/$unit
        for link in /etc/systemd/system/*/"$unit" /etc/systemd/system/jacod.service; do
            if [ "$(readlink "$link")" = $old ]; then ln -sf /usr/lib/systemd/system/$unit "$link"; fi
        done
        # A link is the administrator's: it masks the unit.
        [ -L $old ] || rm -f $old $old.undo
    done
    rm -f /usr/local/bin/jaco.prev /usr/local/bin/jaco.undo $config.undo
}

upgrade() {
    if ! /usr/local/bin/jaco --quiet install --check >/dev/null; then
        echo 'jaco: the daemon was not restarted; install the previous version again' >&2
        exit 1
    fi
    if ! systemd_runs; then
        echo 'jaco: if jacod runs, restart it to complete the upgrade'
        return
    fi
    if is_member && [ "$(systemctl is-enabled jaco.service)" = disabled ]; then
        systemctl --quiet enable jaco.service
    fi
    # A daemon that has failed was meant to run, and this package may be its repair.
    case $(systemctl is-active jaco.service) in
    inactive | deactivating) return 0 ;;
    failed) systemctl reset-failed jaco.service ;;
    esac
    # A node that restarts alone would refuse the members of such a release.
    old=$(running_version)
    case $old in
    v0.[1-8].*)
        echo "jaco: the daemon was not restarted, because $old cannot run beside this version."
        echo "jaco: upgrade the package on every node, then run 'systemctl restart jaco' on all together."
        echo 'jaco: there is no way back to the old version after that.'
        return
        ;;
    esac
    # Unlike a stop and a start, a restart keeps the proxy and its connections.
    if ! systemctl restart jaco.service; then
        echo 'jaco: the new daemon does not start; install the previous version again' >&2
        exit 1
    fi
}

# The file of the running daemon has been replaced already.
running_version() {
    pid=$(systemctl show --property MainPID --value jaco.service) || return 0
    "/proc/$pid/exe" --version 2>/dev/null || true
}

is_member() {
    data=$(sed -n 's/[[:space:]]#.*//; s/^data_dir: *//p' $config | tr -d "\"'" | sed 's/ *$//')
    [ -s "${data:-/var/lib/jaco}/node/id" ]
}

systemd_runs() { [ -d /run/systemd/system ]; }

has() { command -v "$1" >/dev/null; }
