<?php
// Sends the response that the X-Respond header describes, and reports the request in X-Seen. See application.go.
$response = json_decode(base64_decode($_SERVER['HTTP_X_RESPOND']));
$varying = ['HTTP_X_RESPOND', 'REMOTE_PORT', 'REQUEST_TIME', 'REQUEST_TIME_FLOAT', 'SERVER_ADDR', 'SERVER_SOFTWARE'];
$seen = array_diff_key($_SERVER, array_flip($varying));
$seen['body'] = md5(file_get_contents('php://input'));
ksort($seen);

foreach ($response->headers as $line) {
    header($line, false);
}
header('X-Seen: ' . json_encode($seen, JSON_UNESCAPED_SLASHES | JSON_INVALID_UTF8_SUBSTITUTE));
foreach ($response->chunks as $size) {
    echo str_repeat('x', $size);
    flush();
}
