# Gitea with all its files in /data, and without sshd.
# shellcheck shell=bash
user git 1000 /data/git
programs usr/bin/{git,sqlite3} usr/lib/git-core/git 'lib/*/lib'{dl,pthread,resolv}'.so.*'
files usr/{bin,lib/git-core}/git-{receive,upload}-pack usr/share/git-core/templates
install -D "$CONDA/bin/gitea" usr/local/bin/gitea
mkdir data

# shellcheck disable=SC2034 # build.sh reads it.
CONFIG='{
    "Entrypoint": ["/lab/entrypoint.sh"],
    "Cmd": ["gitea", "web"],
    "Env": ["PATH=/usr/local/bin:/usr/bin:/bin", "USER=git", "GITEA_CUSTOM=/data/gitea", "GITEA_WORK_DIR=/data/gitea"],
    "ExposedPorts": {"22/tcp": {}, "3000/tcp": {}},
    "Volumes": {"/data": {}}
}'
