"""The embedded proxy server: TCP proxies that inject faults, controlled through Toxiproxy's HTTP API.

    python -m rashomon.faults.proxy --host 127.0.0.1 --port 8474 --seed 1 --config proxies.json --exit-with-stdin

It runs as a separate process, because a busy thread in the same process would delay all proxied traffic. It needs only
the standard library, so it starts in a tenth of a second and its container image is small.

The modules, from the outside in, are `__main__` (the process), `http_server` and `api` (API requests), `table`
(the proxies), `connection` and `stream` (the proxied data), and `toxics` (the faults).

It intentionally differs from Toxiproxy in these ways:

- Whether a toxic affects a connection is decided once per connection, based on the seed.
- `reset_peer` also resets connections that were already open.
- Meaningless values, such as a negative latency or a slice of zero bytes, are rejected.
- A proxy without `listen` gets a loopback address.
- `/reset` continues with the other proxies if one proxy cannot listen.
- Metrics are updated live.
- Requests that may come from a web page are rejected. These are requests with an `Origin` header, or with a dot in
  their `Host`, except for IP addresses and names such as `host.docker.internal`.
- There are additional endpoints under `/rashomon`.
"""
