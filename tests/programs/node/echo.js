// An echo node.
//
// Bug "cached-response": the response is built once, and reused for all later requests.
"use strict";
const node = require("./messaging");

const cachesResponse = node.bug("cached-response");
let response = null;

node.on("echo", ({ echo }) => {
  if (response === null || !cachesResponse) response = { echo };
  return response;
});
node.run();
