// A broadcast node. It sends each value from a client to all peers, and repeats it until the peer acknowledges it.
//
// Bug "no-retries": each value is sent only once.
"use strict";
const node = require("./messaging");

const seen = new Set();
const unacknowledgedByPeer = new Map();

node.on("topology", () => {});

node.on("broadcast", ({ message }) => {
  seen.add(message);
  for (const peer of node.peers) {
    unacknowledgedByPeer.set(peer, (unacknowledgedByPeer.get(peer) ?? new Set()).add(message));
    node.send(peer, { type: "gossip", messages: [message] });
  }
});

node.on("gossip", ({ messages }, src) => {
  for (const value of messages) seen.add(value);
  node.send(src, { type: "ack", messages });
});

node.on("ack", ({ messages }, src) => {
  for (const value of messages) unacknowledgedByPeer.get(src)?.delete(value);
});

node.on("read", () => ({ messages: [...seen] }));

if (!node.bug("no-retries")) {
  node.repeat(() => {
    for (const [peer, values] of unacknowledgedByPeer) {
      if (values.size > 0) node.send(peer, { type: "gossip", messages: [...values] });
    }
  });
}
node.run();
