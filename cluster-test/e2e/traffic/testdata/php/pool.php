<?php
// Responds with the pool's name and the request body. Once the file "freeze" exists, pool a hangs in mid-request.
if (getenv('POOL') == 'a' && file_exists(__DIR__ . '/freeze')) {
    file_put_contents(__DIR__ . '/frozen', 'x', FILE_APPEND); // one byte per request
    sleep(120);
}
echo getenv('POOL'), file_get_contents('php://input');
