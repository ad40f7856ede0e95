// A counter that can go up and down. It keeps each node's increments and decrements as two sums that only grow, so that a merge
// can take their maximum.
//
// Bug "net-totals": each node has a single sum, so a merge undoes decrements.
"use strict";
const node = require("./messaging");

const keepsNetTotals = node.bug("net-totals");
const sums = { increments: {}, decrements: {} }; // each by node

const total = (sumsByNode) => Object.values(sumsByNode).reduce((a, b) => a + b, 0);

node.on("add", ({ delta }) => {
  const [sumsByNode, amount] = delta >= 0 || keepsNetTotals ? [sums.increments, delta] : [sums.decrements, -delta];
  sumsByNode[node.id] = (sumsByNode[node.id] ?? 0) + amount;
});

node.on("read", () => ({ value: total(sums.increments) - total(sums.decrements) }));

node.on("replicate", (body) => {
  for (const [kind, sumsByNode] of Object.entries(sums)) {
    for (const [id, sum] of Object.entries(body[kind])) sumsByNode[id] = Math.max(sumsByNode[id] ?? sum, sum);
  }
});

node.repeat(() => {
  for (const peer of node.peers) node.send(peer, { type: "replicate", ...sums });
});
node.run();
