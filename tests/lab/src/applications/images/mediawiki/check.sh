#!/bin/sh
# Checks that each image has a file of its size. The script succeeds anyway, so its output decides.
set -e
findings=$(setpriv --reuid 33 --regid 33 --clear-groups php8.2 maintenance/checkImages.php)
echo "$findings" | grep -qx 'Good images: \([0-9]*\)/\1' || { echo "$findings" >&2; exit 1; }
