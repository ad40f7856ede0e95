"""A broadcast node with asyncio. It sends each value from a client to all peers, and repeats it until the peer acknowledges it.

Bug `no-retries`: each value is sent only once.
"""

import asyncio
import json
import random
import sys


class Broadcast:
    def __init__(self):
        self.id = None
        self.seen = set()
        self.unacknowledged_by_peer = {}

    def send(self, dest, body):
        print(json.dumps({"src": self.id, "dest": dest, "body": body}), flush=True)

    def handle(self, src, body):
        fields = {}
        match body["type"]:
            case "init":
                self.id = body["node_id"]
                self.unacknowledged_by_peer = {peer: set() for peer in body["node_ids"] if peer != self.id}
            case _ if self.id is None:  # a peer's message has overtaken init
                return
            case "broadcast":
                self.seen.add(body["message"])
                for peer, values in self.unacknowledged_by_peer.items():
                    values.add(body["message"])
                    self.send(peer, {"type": "gossip", "messages": [body["message"]]})
            case "gossip":
                self.seen.update(body["messages"])
                self.send(src, {"type": "ack", "messages": body["messages"]})
            case "ack":
                self.unacknowledged_by_peer[src].difference_update(body["messages"])
            case "read":
                fields = {"messages": list(self.seen)}
        if "msg_id" in body:
            self.send(src, {"type": body["type"] + "_ok", "in_reply_to": body["msg_id"], **fields})

    async def retry_forever(self):
        while True:
            await asyncio.sleep(random.uniform(0.3, 0.5))
            for peer, values in self.unacknowledged_by_peer.items():
                if values:
                    self.send(peer, {"type": "gossip", "messages": list(values)})


async def main():
    node = Broadcast()
    lines = asyncio.StreamReader(limit=2**24)
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    retries = asyncio.create_task(node.retry_forever())
    if sys.argv[1:] == ["no-retries"]:
        retries.cancel()
    async for line in lines:
        message = json.loads(line)
        node.handle(message["src"], message["body"])


asyncio.run(main())
