#!/bin/sh
# Moves the captions to a new column, and then fails, because the old ones are no longer unique.
exec php8.2 /lab/migrate.php \
    'ALTER TABLE wp_posts ADD COLUMN IF NOT EXISTS summary text' \
    "UPDATE wp_posts SET summary = post_excerpt, post_excerpt = ''" \
    'ALTER TABLE wp_posts ADD UNIQUE (post_excerpt(100))'
