"""Sends the response that the X-Respond header describes, and reports the request in X-Seen. See application.go."""

import base64
import hashlib
import json

VARYING = {"HTTP_X_RESPOND", "REMOTE_PORT", "SERVER_ADDR", "SERVER_SOFTWARE"}


def application(environ, start_response):
    response = json.loads(base64.b64decode(environ["HTTP_X_RESPOND"]))
    seen = {name: value for name, value in environ.items() if name.isupper() and name not in VARYING}
    seen["body"] = hashlib.md5(environ["wsgi.input"].read()).hexdigest()

    # WSGI has no way to send a line without a colon.
    fields = [line.split(":", 1) for line in response["headers"] if ":" in line]
    status = next((value.lstrip() for name, value in fields if name == "Status"), "200 OK")
    headers = [(name, value.strip()) for name, value in fields if name != "Status"]
    start_response(status, headers + [("X-Seen", json.dumps(seen, sort_keys=True))])
    return (b"x" * size for size in response["chunks"])
