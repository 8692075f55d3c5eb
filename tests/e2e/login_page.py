"""The application of test_browser.py. Like Django, it checks the origin and the CSRF cookie."""

from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

SITE = "https://admin.honeydue.test"
COOKIE = "; Domain=honeydue.test; Secure; HttpOnly; SameSite=Lax"
FORM = f"""<form method=post action="{SITE}/login"><input name=user value=anna></form>
<script>document.forms[0].submit()</script>"""


class Page(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        if "user=anna" in self.headers.get("Cookie", ""):
            proxy = self.headers["X-Forwarded-Host"]  # Only Traefik adds this.
            self.respond(200, f"anna is logged in at {proxy}{self.path}", {})
        else:
            self.respond(200, FORM, {"Set-Cookie": f"csrf=1{COOKIE}"})

    def do_POST(self) -> None:
        user = self.rfile.read(int(self.headers["Content-Length"])).decode()
        if (self.headers["Origin"], self.headers["Cookie"]) == (SITE, "csrf=1"):
            self.respond(303, "", {"Set-Cookie": user + COOKIE, "Location": f"{SITE}/home"})
        else:
            self.respond(403, "CSRF check failed", {})

    def respond(self, status: int, body: str, headers: dict[str, str]) -> None:
        self.send_response(status)
        for name, value in {"Content-Type": "text/html", **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body.encode())


if __name__ == "__main__":
    ThreadingHTTPServer(("", 8000), Page).serve_forever()
