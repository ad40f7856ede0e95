#!/usr/bin/env python3
"""A client for the replica in this container, whose image has no curl: `kv KEY` reads, and `kv KEY VALUE` writes."""

import sys
from http.client import HTTPConnection

key, *value = sys.argv[1:]
connection = HTTPConnection("127.0.0.1", 8000)
connection.request("PUT" if value else "GET", f"/kv/{key}", " ".join(value).encode())
response = connection.getresponse()
print(response.status, response.read().decode())
