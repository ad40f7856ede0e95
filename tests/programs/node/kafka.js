// Append-only logs in the memory of a single node. It is wrong on several nodes, which would each have their own logs.
//
// Bug "exclusive-offset": a poll starts after the requested offset, instead of at it.
"use strict";
const node = require("./messaging");

const skipped = node.bug("exclusive-offset") ? 1 : 0;
const logsByKey = new Map();
const committedByKey = new Map();

node.on("send", ({ key, msg }) => {
  if (!logsByKey.has(key)) logsByKey.set(key, []);
  const log = logsByKey.get(key);
  log.push([log.length, msg]);
  return { offset: log.length - 1 };
});

node.on("poll", ({ offsets }) => {
  const msgs = {};
  for (const [key, offset] of Object.entries(offsets)) msgs[key] = (logsByKey.get(key) ?? []).slice(offset + skipped);
  return { msgs };
});

node.on("commit_offsets", ({ offsets }) => {
  for (const [key, offset] of Object.entries(offsets)) committedByKey.set(key, Math.max(offset, committedByKey.get(key) ?? 0));
});

node.on("list_committed_offsets", ({ keys }) => ({
  offsets: Object.fromEntries(keys.filter((key) => committedByKey.has(key)).map((key) => [key, committedByKey.get(key)])),
}));
node.run();
