<?php
// Takes the database from the environment. The wiki contacts no other host.
$wgDBserver = getenv('MEDIAWIKI_DB_HOST');
$wgDBname = getenv('MEDIAWIKI_DB_NAME');
$wgDBuser = getenv('MEDIAWIKI_DB_USER');
$wgDBpassword = getenv('MEDIAWIKI_DB_PASSWORD');
$wgPingback = false;
$wgServer = 'http://localhost';
$wgScriptPath = '';
$wgSecretKey = str_repeat('example-', 8);
$wgMainCacheType = CACHE_ACCEL;
// Anyone may upload, at any rate.
$wgEnableUploads = true;
$wgGroupPermissions['*']['upload'] = true;
$wgRateLimits = [];
