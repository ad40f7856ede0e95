"""Numbers the photos that are uploaded to an album over HTTPS, with Redis on n2. The variable `bug` selects a bug."""

import email
import json
import os
import socket
import ssl
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

BUG = os.environ["bug"]  # noqa: SIM112 (an option of the description)
ADD = "return redis.call('hsetnx', KEYS[1], ARGV[1], redis.call('hlen', KEYS[1]))"


def redis(*words):
    with socket.create_connection(("n2", 6379), 10) as connection, connection.makefile() as lines:
        connection.sendall((f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words)).encode())
        line = lines.readline().strip()
        return int(lines.readline() if line[0] == "$" else line[1:])


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        (file,) = email.message_from_bytes(
            f"Content-Type: {self.headers['Content-Type']}\n\n".encode() + body
        ).get_payload()
        assert file.get_payload(decode=True) == bytes(range(256))
        album = self.path[1:]
        photo = str(uuid.uuid4()) if BUG == "duplicate" else self.headers.get("Idempotency-Key", str(uuid.uuid4()))
        try:
            if BUG == "race":
                redis("HSET", album, photo, str(redis("HLEN", album)))
            else:
                redis("EVAL", ADD, "1", album, photo)
        except OSError:
            self.respond(303, {}, "/")
        else:
            self.respond(201, {}, f"https://photos.example/{album}/{photo}")

    def do_GET(self):
        album, _, photo = self.path[1:].partition("/")
        if photo:
            self.respond(200, {"id": photo, "number": redis("HGET", album, photo)})
        else:
            self.respond(200, {"photos": redis("HLEN", album)} if album else {})

    def respond(self, status, body, location=""):
        data = json.dumps(body).encode()
        self.send_response(status)
        self.send_header("Content-Length", len(data))
        if location:
            self.send_header("Location", location)
        self.end_headers()
        self.wfile.write(data)


context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain(f"{os.environ['HERE']}/cert.pem", f"{os.environ['HERE']}/key.pem")
server = ThreadingHTTPServer(("", 8443), Handler)
server.socket = context.wrap_socket(server.socket, server_side=True)
server.serve_forever()
