# Each stage is a release that damages the site's data.

FROM wordpress:6 AS drops-column
COPY migrate.php without-excerpts.php drop-excerpts.sh /lab/
CMD ["sh", "/lab/drop-excerpts.sh"]

FROM wordpress:6 AS fails-halfway
COPY migrate.php move-excerpts.sh /lab/
CMD ["sh", "/lab/move-excerpts.sh"]

FROM wordpress:6 AS converts-files
COPY compress-uploads.sh /lab/
CMD ["sh", "/lab/compress-uploads.sh"]
