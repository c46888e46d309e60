# Prints all that a container knows of its service, and fails.
# shellcheck shell=sh
echo "$@" "$COLOUR" "$PIN" "$URL" "$PWD"
cat /proc/sys/kernel/hostname /proc/sys/kernel/domainname /run/secrets/password /site
cat /etc/hosts /etc/resolv.conf /run/secrets/settings | while read -r _ value; do
    case $value in *hush*) echo "$value" ;; esac
done
echo "all printed"
exit 1
