#!/bin/bash
# Makes the other files of this directory with sops, age, gpg and script. The present ones are from
# sops 3.13.1 and age 1.1.1. Each FILE.out is what those programs decrypt FILE to.
# The keys protect nothing else.
set -euo pipefail
cd "$(dirname "$0")"
work=$(mktemp -d)
export GNUPGHOME=$work SOPS_AGE_KEY_FILE=key.txt SOPS_DISABLE_VERSION_CHECK=1
trap 'gpgconf --kill gpg-agent; rm -r "$work"' EXIT

for file in key.txt other-key.txt; do [ -f $file ] || age-keygen -o $file; done
key=$(age-keygen -y key.txt)
other=$(age-keygen -y other-key.txt)

# Encrypts standard input to the file $1, whose name selects the form, with the creation rule $2.
encrypt() {
    echo "creation_rules: [{${2:-age: $key}}]" >"$work/rules.yaml"
    # shellcheck disable=SC2094 # sops uses only the name.
    sops --config "$work/rules.yaml" encrypt --filename-override "$1" "${@:3}" >"$1"
}

with_sops() {
    encrypt "$@"
    sops decrypt "$1" >"$1.out"
}

with_age() {
    age -r "$key" "${@:2}" >"$1"
    age -d -i key.txt "$1" >"$1.out"
}

variables() {
    printf '%s\n' '# A comment' PLAIN=hunter2-marker PIN=42 "ODD='Left-marker:\"right\$marker'"
}

rare_lines() {
    printf '%s\n' '# a\nb' '#' '' 'LINES=a\nb' EMPTY= 'QUOTED="123#567"' 'SPACES=a b  # c' \
        'export X=a=b==' 'OPEN_unencrypted=p\nq' 'WORD=größe' LINES=again '# The end'
}

variables | with_sops app.sops.env
variables | with_sops app.env.production
variables | with_age app.env.age --armor
variables | with_sops two-keys.sops.env "age: '$other,$key'"
variables | with_sops partly.sops.env "age: $key, encrypted_regex: PLAIN"
variables | with_sops partial-mac.sops.env "age: $key, encrypted_regex: PLAIN, mac_only_encrypted: true"
rare_lines | with_sops rare.sops.env
printf 'A=b\r\nB_unencrypted=c\r\n' | with_sops from-windows.sops.env
printf 'a: 1\nb: true\nc: 1.50\n' | with_sops typed.sops.env '' --input-type yaml
printf 'a: 1 # b\n' | with_sops yaml.sops '' --input-type binary --output-type binary
printf '\xff\x00\r\n' | with_sops bytes.sops
printf '' | with_sops empty.sops
printf '' | with_age empty.age
echo token-marker | with_sops token.sops
echo token-marker | with_age token.age

variables | encrypt edited.sops.env
sops set edited.sops.env '["PLAIN"]' '"changed-marker"'
sops unset edited.sops.env '["ODD"]'
sops rotate --in-place edited.sops.env
sops decrypt edited.sops.env >edited.sops.env.out

# For the tests of the command line.
printf 'COMPOSE_FILE=compose.yaml:more.yaml\nSTAGE=test\n' | encrypt listing.sops.env
printf 'A=1\nbad!marker\nB=${marker:x}\nmarker words\n' | age -r "$key" --armor >malformed.env.age
echo 'ann:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=' | encrypt users.sops

# Unsupported files.
echo 'a: b' | encrypt tree.sops.yaml
echo '{"data": "a", "b": 1}' | encrypt tree.sops.json
printf '[a]\nb=c\n' | encrypt tree.sops.ini
for file in groups.sops.env groups.sops; do
    variables | encrypt $file "key_groups: [{age: [$key]}, {age: [$other]}]"
done
gpg --quiet --batch --passphrase '' --quick-generate-key test@example.com future-default default never
variables | encrypt pgp.sops.env "pgp: '$(gpg --list-keys --with-colons | awk -F: '/^fpr/ {print $10; exit}')'"
printf 'word\nword\n' | script -qec 'age --passphrase --armor -o passphrase.age token.age.out' /dev/null >/dev/null
