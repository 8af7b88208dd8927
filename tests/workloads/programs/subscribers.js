// ioredis and node-redis subscribe as cluster clients, and get 500 messages in order.
const { deepEqual } = require("node:assert/strict");
const Redis = require("ioredis");
const { createCluster } = require("redis");

const sent = Array.from({ length: 500 }, (_, number) => String(number));

function inbox() {
  const messages = [];
  let add;
  const full = new Promise((resolve) => {
    add = (message) => messages.push(message) === sent.length && resolve(messages);
  });
  return { add, full };
}

async function main() {
  const [first, second] = [inbox(), inbox()];
  const ioredis = new Redis.Cluster([process.env.REDIS_URL]);
  ioredis.on("message", (_, message) => first.add(message));
  await ioredis.subscribe("news");
  const nodeRedis = createCluster({ rootNodes: [{ url: process.env.REDIS_URL }] });
  await nodeRedis.connect();
  await nodeRedis.subscribe("news", second.add);
  const publisher = new Redis(process.env.OTHER_URL);
  for (const message of sent) await publisher.publish("news", message);
  deepEqual(await Promise.all([first.full, second.full]), [sent, sent]);
  process.exit(0);
}

main();
