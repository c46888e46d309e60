<?php
// A plugin that lets WordPress store an upload without the column of its caption.
add_filter('wp_insert_attachment_data', fn($row) => array_diff_key($row, ['post_excerpt' => '']));
