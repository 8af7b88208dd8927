// Two socket.io servers on cluster clients. The adapter adds up the subscribers of all nodes.
const { deepEqual, equal } = require("node:assert/strict");
const { createAdapter } = require("@socket.io/redis-adapter");
const { Cluster } = require("ioredis");
const { Server } = require("socket.io");

async function server() {
  const [publisher, subscriber] = [1, 2].map(() => new Cluster([process.env.REDIS_URL]));
  const io = new Server({ adapter: createAdapter(publisher, subscriber) });
  await publisher.ping();
  await subscriber.subscribe("after those of the adapter");
  return io;
}

Promise.all([server(), server()]).then(async ([io]) => {
  equal(await io.of("/").adapter.serverCount(), 2);
  deepEqual(await io.fetchSockets(), []);
  process.exit(0);
});
