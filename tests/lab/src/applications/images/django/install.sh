#!/bin/sh
# Only checks that the service `migrate` has created the tables. The site has no logins.
exec python3 -m django migrate --check >&2
