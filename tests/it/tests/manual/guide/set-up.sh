#!/bin/bash
# Gives the lab what the guide expects of the world: DNS records, a certificate authority, servers
# for backups, git and alerts. All servers run on the user's machine, and no host has a route out
# of the lab. `main.rs` sets the variables whose names start with LAB.
set -euo pipefail
source "$LAB_FILES/functions.sh"

# These names lead to the first three hosts.
sites=({shop,www.shop,staging,pr-42.preview,app,blog,www.blog,docs}.example.com)
# These lead to the user's machine.
services=({nas,ntfy,hooks,registry,git}.example.com)
state=/var/lib/services

# Adds A records for the name $1, to the file `hosts` and to the name server of the authority.
add_record() {
    local addresses
    printf "%s $1\n" "${@:2}" >>hosts
    addresses=$(printf '"%s",' "${@:2}")
    curl --silent --fail --data "{\"host\": \"$1.\", \"addresses\": [${addresses%,}]}" "$LAB_DNS_API/add-a"
}

add_records() {
    local server name addresses=()
    for server in $LAB_SERVERS; do
        add_record "${server%=*}" "${server#*=}"
        addresses+=("${server#*=}")
    done
    for name in "${sites[@]}"; do add_record "$name" "${addresses[@]:0:3}"; done
    for name in "${services[@]}"; do add_record "$name" "$LAB_ADDRESS"; done
}

start_receiver() {
    local names
    names=$(printf 'DNS:%s,' "${services[@]}")
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=services \
        -addext "subjectAltName=${names%,}" -addext basicConstraints=critical,CA:FALSE \
        -keyout tls.key -out tls.crt 2>/dev/null
    touch /var/log/received.log
    setsid --fork python3 "$LAB_FILES/receiver.py" "$LAB_ADDRESS" </dev/null >>/var/log/received.log 2>receiver.log
}

# The user's key admits root to the server for backups, as it does to the hosts.
set_up_backup_server() {
    userdel backup 2>/dev/null || true
    useradd --create-home --password '*' backup
    install -d -o backup -m 700 ~backup/.ssh
    install -o backup -m 600 /dev/null ~backup/.ssh/authorized_keys
    ln -s ~backup/.ssh/authorized_keys /etc/ssh/authorized_keys/backup
    cp ~/.ssh/id_ed25519.pub /etc/ssh/authorized_keys/root
    echo "nas.example.com $(cat /etc/ssh/ssh_host_ed25519_key.pub)" >>~/.ssh/known_hosts
}

# The user can push to one empty repository.
set_up_git_server() {
    userdel git 2>/dev/null || true
    useradd --create-home --password '*' --shell /usr/bin/git-shell git
    git config --global user.name Ann
    git config --global user.email ann@example.com
    git config --global init.defaultBranch main
    git init --quiet --bare ~git/blog.git
    chown --recursive git ~git
    install -m 644 ~/.ssh/id_ed25519.pub /etc/ssh/authorized_keys/git
    echo "git.example.com $(cat /etc/ssh/ssh_host_ed25519_key.pub)" >>~/.ssh/known_hosts
}

# Points the daemon that the guide will install on the host $1 at the lab's servers.
set_up_host() {
    on "$1" tee --append /etc/hosts <hosts
    on "$1" tee --append /etc/ssl/certs/ca-certificates.crt <trusted.crt
    on "$1" tee /etc/ssl/acme.crt <<<"$LAB_ACME_ROOT"
    on "$1" mkdir /etc/systemd/system/jaco.service.d
    printf 'Environment=%s\n' "JACO_ACME_CA=$LAB_ACME" JACO_ACME_CA_ROOT=/etc/ssl/acme.crt "JACO_DNS_FORWARDERS=$LAB_DNS" |
        on "$1" tee /etc/systemd/system/jaco.service.d/lab.conf
    # Hosts share their processes, so userdel would see the daemons of the others.
    on "$1" install /dev/stdin /usr/local/bin/userdel <<'END'
#!/bin/sh
exec unshare --pid --fork --mount-proc /usr/sbin/userdel "$@"
END
}

mkdir "$state"
cd "$state"
add_records
start_receiver
set_up_backup_server
set_up_git_server
cat tls.crt - <<<"$LAB_ISSUER" >trusted.crt
for server in $LAB_SERVERS; do set_up_host "${server%=*}" >/dev/null; done

hostname laptop
echo '127.0.1.1 laptop' | cat - hosts >>/etc/hosts
cat trusted.crt >>/etc/ssl/certs/ca-certificates.crt
install "$LAB_JACO" /usr/local/bin/jaco
