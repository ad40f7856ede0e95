// Exchanges JSON lines on standard input and output.
"use strict";
const readline = require("node:readline");

const handlers = new Map();

const node = {
  id: null,
  peers: [],

  // Returns the name of the bug that the command line selects, if any.
  bug(...known) {
    const name = process.argv[2];
    if (name !== undefined && !known.includes(name)) throw new Error(`unknown bug ${name}, expected one of ${known}`);
    return name;
  },

  // Registers handler(body, src). If the message is a request, the handler returns the fields of the response.
  on(type, handler) {
    handlers.set(type, handler);
  },

  send(dest, body) {
    console.log(JSON.stringify({ src: node.id, dest, body }));
  },

  // Calls action again and again, after a random delay of 300 to 500 ms.
  repeat(action) {
    setTimeout(() => {
      action();
      node.repeat(action);
    }, 300 + 200 * Math.random());
  },

  run() {
    readline
      .createInterface({ input: process.stdin })
      .on("line", (line) => dispatch(JSON.parse(line)))
      .on("close", () => process.exit(0));
  },
};

function dispatch({ src, body }) {
  if (node.id === null && body.type !== "init") return; // a peer's message has overtaken init
  const fields = handlers.get(body.type)(body, src);
  if ("msg_id" in body) node.send(src, { type: `${body.type}_ok`, in_reply_to: body.msg_id, ...fields });
}

node.on("init", ({ node_id, node_ids }) => {
  node.id = node_id;
  node.peers = node_ids.filter((id) => id !== node_id);
});

module.exports = node;
