"""An application with a race: two overlapping requests can both take the same ticket from the stock in PostgreSQL.

It speaks PostgreSQL's simple query protocol itself, so that its image needs no driver.
"""

import json
import socket
import struct
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


def query(sql: str) -> int:
    """Run a statement on a new connection, and return the number in the first column of its last row."""
    startup = struct.pack("!I", 3 << 16) + b"user\0postgres\0\0"
    number = 0
    with socket.create_connection(("db", 5432)) as connection, connection.makefile("rb") as stream:
        for request_type, request in ((b"", startup), (b"Q", sql.encode() + b"\0")):
            connection.sendall(request_type + struct.pack("!I", len(request) + 4) + request)
            response_type = b""
            while response_type != b"Z":  # ReadyForQuery
                response_type, length = struct.unpack("!cI", stream.read(5))
                response = stream.read(length - 4)
                if response_type == b"E":
                    raise RuntimeError(response)
                if response_type == b"D":  # the number of columns, the length of the value, and the value
                    number = int(response[6:])
        connection.sendall(b"X\0\0\0\4")
    return number


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        if self.path == "/sell":
            stock = query("SELECT stock FROM tickets")
            query(f"UPDATE tickets SET stock = {stock - 1}")
        else:
            query("UPDATE tickets SET stock = stock + 1")
        body = json.dumps({"done": True}).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


if __name__ == "__main__":
    ThreadingHTTPServer(("", 8000), Handler).serve_forever()
