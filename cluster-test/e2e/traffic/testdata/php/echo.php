<?php
// Stands in for every script of an application: responds with the request as PHP sees it.
if (isset($_GET['status'])) http_response_code((int) $_GET['status']);
if (isset($_GET['location'])) header('Location: ' . $_GET['location']);
if (isset($_GET['login'])) { setcookie('a', '1'); setcookie('b', '2'); }
header('X-Powered-By: PHP');
header('X-Script: ' . substr(__FILE__, strlen($_SERVER['DOCUMENT_ROOT'])) . ' ' . ($_SERVER['PATH_INFO'] ?? ''));
$seen = array_diff_key($_SERVER, array_flip(['REMOTE_PORT', 'REQUEST_TIME', 'REQUEST_TIME_FLOAT', 'SERVER_SOFTWARE']));
$body = file_get_contents('php://input');
$seen += ['body' => strlen($body) . ' ' . md5($body), 'is_nginx' => str_contains($_SERVER['SERVER_SOFTWARE'], 'nginx')];
ksort($seen);
print_r($seen);
