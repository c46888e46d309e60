# PostgreSQL with the layout of the official image that TAG names. SERVERS lists the installations
# of conda-forge, the newest last. Without any, the image has Debian's server.
# shellcheck shell=bash
PROGRAMS=(initdb pg_controldata pg_ctl pg_dump pg_dumpall pg_isready postgres psql vacuumdb)
MODULES=(amcheck dict_snowball plpgsql pg_prewarm pg_stat_statements pg_trgm pgoutput libpqwalreceiver utf8_and_iso8859_1 vector)

# Copies an installation to the place where it was made, because its programs seek their files there.
conda_server() (
    cd "$1" || exit
    place=$OUT/root$1.new
    mkdir -p "$place"/{bin,lib,share}
    for name in "${PROGRAMS[@]}" pg_amcheck pg_resetwal pg_upgrade pg_restore; do
        [ ! -f "bin/$name" ] || cp "bin/$name" "$place/bin"
    done
    for name in "${MODULES[@]}"; do
        [ ! -f "lib/$name.so" ] || cp "lib/$name.so" "$place/lib"
    done
    ldd bin/{postgres,psql,initdb} | grep -oP "$1/\S+(?= \()" | xargs realpath -s | sort -u | xargs cp -L -t "$place/lib"
    strip --strip-debug "$place"/lib/libstdc++.so.*
    find share -maxdepth 1 -type f -exec cp -t "$place/share" {} +
    cp -rL --parents share/{extension,timezonesets,tsearch_data,zoneinfo/{UTC,Etc}} "$place"
    mkdir -p "$OUT/root/usr/lib/postgresql"
    ln -s "$1.new" "$OUT/root/usr/lib/postgresql/$2"
)

if [ -z "$SERVERS" ]; then
    major=15
    programs "${PROGRAMS[@]/#/usr/lib/postgresql/15/bin/}"
    programs usr/lib/postgresql/15/lib/{dict_snowball,plpgsql}.so
    files usr/share/postgresql/15 usr/share/zoneinfo/{UTC,Etc}
    sample=usr/share/postgresql/15/postgresql.conf.sample
    # On Debian 12, the machine's apt also has the security archive with the newest build.
    if (cd "$OUT" && apt-get download --quiet postgresql-15/bookworm-security); then
        dpkg-deb --extract "$OUT"/postgresql-15_*.deb "$OUT/newest"
        (cd "$OUT/newest" && cp -a --parents usr/lib/postgresql/15/{bin/{initdb,pg_ctl,postgres},lib/plpgsql.so} usr/share/postgresql "$OUT/root")
        rm -r "$OUT/newest" "$OUT"/postgresql-15_*.deb
    fi
fi
for server in $SERVERS; do
    major=$(sed -n 's/^#define PG_MAJORVERSION "\(.*\)"/\1/p' "$server/include/pg_config.h")
    conda_server "$server" "$major"
    sample=.$server.new/share/postgresql.conf.sample
    echo "unix_socket_directories = '/var/run/postgresql, /tmp'" >>"$sample"
done
sed -i "s/^#listen_addresses = .*/listen_addresses = '*'/" "$sample"
programs 'lib/*/lib'{dl,m,pthread,resolv,rt,util}'.so.*'
mkdir -p usr/lib/locale docker-entrypoint-initdb.d
cp -r "$PACKAGES/usr/lib/locale/C.utf8" usr/lib/locale/en_US.utf8

if [[ $TAG = *-alpine ]]; then
    owner=70
    ln -sf busybox bin/sh
else
    owner=999
    rm bin/{find,id,stat,tail}
    programs bin/{cat,chmod,chown,cp,dash,mkdir,rm,sleep,sync} usr/bin/{find,id,locale,stat,tail}
    ln -sf dash bin/sh
fi
user postgres $owner /var/lib/postgresql
install -d -o $owner -g $owner -m 1777 var/lib/postgresql
install -d -o $owner -g $owner -m 3777 run/postgresql

if [ "$major" -ge 18 ]; then
    volume=/var/lib/postgresql
    data=$volume/$major/docker
else
    volume=/var/lib/postgresql/data
    data=$volume
    install -d -o $owner -g $owner -m 1777 ".$data"
fi
entrypoint=/lab/entrypoint.sh
if [[ $TAG = pgautoupgrade/* ]]; then
    entrypoint=/lab/upgrade.sh
    data=/var/lib/postgresql/data
    volume=$data
fi

# shellcheck disable=SC2034 # build.sh reads it.
CONFIG=$(
    cat <<JSON
{
    "Entrypoint": ["$entrypoint"],
    "Cmd": ["postgres"],
    "Env": ["PATH=/usr/bin:/bin:/usr/lib/postgresql/$major/bin", "LANG=en_US.utf8", "PG_MAJOR=$major", "PGDATA=$data"],
    "ExposedPorts": {"5432/tcp": {}},
    "Volumes": {"$volume": {}},
    "StopSignal": "SIGINT"
}
JSON
)
