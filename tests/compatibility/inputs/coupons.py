"""An application with a race: two overlapping requests can both redeem a coupon."""

import json
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

uses_by_coupon: dict[str, int] = {}


class Handler(BaseHTTPRequestHandler):
    def do_PUT(self) -> None:
        uses_by_coupon[self.path] = 0
        self.respond(201)

    def do_GET(self) -> None:
        self.respond(200)

    def do_POST(self) -> None:
        if uses_by_coupon[self.path]:
            self.respond(409)
            return
        time.sleep(0.2)
        uses_by_coupon[self.path] += 1
        self.respond(200)

    def respond(self, status: int) -> None:
        body = json.dumps({"uses": uses_by_coupon.get(self.path)}).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


if __name__ == "__main__":
    ThreadingHTTPServer(("", 8000), Handler).serve_forever()
