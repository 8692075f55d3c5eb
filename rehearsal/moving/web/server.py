"""A sample customer-facing website that has its own git repository and stores sessions in Redis.

POST /login begins a session, GET /me needs one, and /api/… is passed on to API_URL.
"""

import os
import secrets
import socket
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import unquote, urlsplit


def redis(*words: str) -> bytes:
    """Send a command to Redis and return the first line of the response."""
    url = urlsplit(os.environ["SESSION_STORE"])
    commands = [("AUTH", unquote(url.password or "")), ("SELECT", url.path[1:] or "0"), words]
    with socket.create_connection((url.hostname, url.port or 6379)) as connection:
        connection.sendall("".join(f"{' '.join(command)}\r\n" for command in commands).encode())
        with connection.makefile("rb") as answers:
            return [answers.readline() for _ in commands][-1].strip()


class Pages(BaseHTTPRequestHandler):
    def answer(self) -> None:
        status, body = 200, b"honeyDue\n"
        if self.path.startswith("/api/"):
            url = os.environ["API_URL"] + self.path
            with urllib.request.urlopen(urllib.request.Request(url, method=self.command)) as answer:
                body = answer.read()
        elif (self.command, self.path) == ("POST", "/login"):
            body = secrets.token_hex().encode()
            redis("SET", f"session:{body.decode()}", "somebody", "EX", "86400")
        elif self.path == "/me":
            status = 200 if redis("EXISTS", f"session:{self.headers['Cookie']}") == b":1" else 401
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_POST = answer  # noqa: N815 - the library's names


if __name__ == "__main__":
    ThreadingHTTPServer(
        (os.environ.get("HOST", ""), int(os.environ["PORT"])), Pages
    ).serve_forever()
