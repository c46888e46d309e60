<?php
// Fails unless the database answers. The pages of the wiki also fail before its installation.
new mysqli(...array_map(fn($name) => getenv("MEDIAWIKI_DB_$name"), ['HOST', 'USER', 'PASSWORD', 'NAME']));
