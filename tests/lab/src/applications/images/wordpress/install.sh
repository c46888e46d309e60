#!/bin/sh
# Does the work of the installer's page, and prints a password of the user `ann`.
exec setpriv --reuid 33 --regid 33 --clear-groups php8.2 <<'PHP'
<?php
define('WP_INSTALLING', true);
define('WP_SITEURL', 'http://localhost');
function wp_new_blog_notification() {}
require '/var/www/html/wp-load.php';
require ABSPATH . 'wp-admin/includes/upgrade.php';
$user = wp_install('Site', 'ann', 'ann@site.test', false)['user_id'];
echo WP_Application_Passwords::create_new_application_password($user, ['name' => uniqid()])[0];
PHP
