"""A site with a login form, a token for each change, and a list of objects.

Its sessions end with the process, and it says so as WAY names. It acknowledges and drops the titles
that end in LOSS. With FORGET, each start loses all, and an empty list is left out.
"""

import json
import os
import secrets
from http.cookies import SimpleCookie
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from urllib.parse import parse_qsl

TITLES = Path("/data/titles")
FORGET = "FORGET" in os.environ
TITLES.open("w" if FORGET else "a").close()
tokens = {}
users = set()


class Site(BaseHTTPRequestHandler):
    def log_message(self, *_):
        pass

    def respond(self, status, body="", **headers):
        self.send_response(status)
        for name, value in {**headers, "Content_Length": len(body)}.items():
            self.send_header(name.replace("_", "-"), value)
        self.end_headers()
        self.wfile.write(body.encode())

    def form(self, session):
        token = tokens.setdefault(session, secrets.token_hex(4) + "+/=")
        page = f'<input name="token" value="{token}">'
        self.respond(200, page, Set_Cookie=f"session={session}; Path=/", X_Token=token)

    def serve(self):
        cookie = SimpleCookie(self.headers["Cookie"]).get("session")
        session = cookie.value if cookie else self.headers["X-Session"]
        sent = dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"] or 0)).decode()))
        has_token = session in tokens and sent.get("token") == tokens[session]
        line = f"{self.command} {self.path.split('?')[0]}"
        if line == "GET /login":
            self.form(secrets.token_hex(4))
        elif line == "POST /login" and has_token and sent["password"] == "a&b c":
            users.add(session)
            self.respond(302, Location="/new")
        elif line == "POST /session":
            users.add(session := secrets.token_hex(4))
            self.respond(201, json.dumps({"user": {"session": session}}))
        elif session not in users:
            self.respond(int(os.environ.get("WAY", "302")), "who?", Location="/login?next=/")
        elif line == "GET /new":
            self.form(session)
        elif line == "POST /items" and has_token:
            if not sent["title"].endswith(os.environ.get("LOSS", "none")):
                with TITLES.open("a") as file:
                    file.write(sent["title"] + "\n")
            self.respond(303, Location="/new")
        elif line == "GET /items":
            items = [{"title": title} for title in TITLES.read_text().split()]
            data = {} if FORGET and not items else {"data": items}
            self.respond(200, json.dumps({"count": len(items), **data}))
        else:
            self.respond(400)

    do_GET = do_POST = serve


HTTPServer(("", 80), Site).serve_forever()
