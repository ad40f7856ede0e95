// A grow-only set. Each node regularly sends all its elements to all peers.
//
// Bug "overwrite": a peer's set replaces the node's own set if it is larger, instead of being merged into it.
"use strict";
const node = require("./messaging");

const overwrites = node.bug("overwrite");
let elements = new Set();

node.on("add", ({ element }) => {
  elements.add(element);
});

node.on("read", () => ({ value: [...elements] }));

node.on("replicate", ({ value }) => {
  if (!overwrites) elements = new Set([...elements, ...value]);
  else if (value.length > elements.size) elements = new Set(value);
});

node.repeat(() => {
  for (const peer of node.peers) node.send(peer, { type: "replicate", value: [...elements] });
});
node.run();
