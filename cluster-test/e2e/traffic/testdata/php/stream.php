<?php
// Sends one event, and a second one once the file "continue" exists.
header('Content-Type: text/event-stream');
header('X-Accel-Buffering: no');
while (ob_get_level()) ob_end_flush();
echo "data: first\n\n";
flush();
while (!file_exists(__DIR__ . '/continue')) usleep(10000);
echo "data: second\n\n";
