<?php
// `migrate.php STATEMENT…` runs the statements in the site's database, up to the first that fails.
$login = array_map(fn($name) => getenv("WORDPRESS_DB_$name"), ['HOST', 'USER', 'PASSWORD', 'NAME']);
$database = new mysqli(...$login);
// As in WordPress, whose tables have the date 0000-00-00 as a default.
$database->query("SET sql_mode = ''");
foreach (array_slice($argv, 1) as $statement) {
    $database->query($statement);
}
