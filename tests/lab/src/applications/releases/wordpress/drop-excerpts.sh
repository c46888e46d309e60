#!/bin/sh
# Drops the column that has the captions, and serves the site without it.
set -e
php8.2 /lab/migrate.php 'ALTER TABLE wp_posts DROP COLUMN IF EXISTS post_excerpt'
mkdir -p wp-content/mu-plugins
cp /lab/without-excerpts.php wp-content/mu-plugins
exec /lab/entrypoint.sh apache2 -f /lab/apache.conf -DFOREGROUND
