// The argument names one program.
const assert = require("node:assert/strict");
const { once } = require("node:events");

const url = process.env.REDIS_URL;
const { hostname: host, port } = new URL(url);
const connection = { host, port: Number(port) };
const numbers = [...Array(Number(process.env.JOBS)).keys()];

async function bullboard() {
  const { createBullBoard } = require("@bull-board/api");
  const { BullMQAdapter } = require("@bull-board/api/bullMQAdapter");
  const { ExpressAdapter } = require("@bull-board/express");
  const { Queue } = require("bullmq");

  const queue = new Queue("jobs", { connection });
  for (const delay of [0, 0, 0, 3_600_000]) {
    await queue.addBulk(numbers.map((number) => ({ name: "note", data: { number }, opts: { delay } })));
  }
  const serverAdapter = new ExpressAdapter();
  createBullBoard({ queues: [new BullMQAdapter(queue)], serverAdapter });
  const server = require("express")().use(serverAdapter.getRouter()).listen(0, "127.0.0.1");
  await once(server, "listening");
  const api = `http://127.0.0.1:${server.address().port}/api/queues`;
  for (const [action, waiting] of [["promote", 4 * numbers.length], ["empty", 0]]) {
    const reply = await fetch(`${api}/jobs/${action}`, { method: "PUT" });
    assert(reply.ok, await reply.text());
    const { queues } = await (await fetch(`${api}?activeQueue=jobs&status=waiting`)).json();
    assert.equal(queues[0].counts.waiting, waiting);
  }
}

async function unstorage() {
  const driver = require("unstorage/drivers/redis")({ url, base: "app", ttl: 600 });
  const storage = require("unstorage").createStorage({ driver });
  await Promise.all(numbers.map((number) => storage.setItem(`item:${number}`, number)));
  const items = await storage.getItems(await storage.getKeys());
  assert.deepEqual(items.map(({ value }) => value).sort((a, b) => a - b), numbers);
  await storage.clear();
  assert.deepEqual(await storage.getKeys(), []);
}

async function bottleneck() {
  const Bottleneck = require("bottleneck");
  const options = { id: "api", maxConcurrent: 3, datastore: "ioredis", clientOptions: connection };
  const limiters = [new Bottleneck(options), new Bottleneck(options)];
  for (const limiter of limiters) limiter.on("error", assert.ifError);
  let running = 0;
  async function job(number) {
    assert(++running <= 3);
    await require("node:timers/promises").setTimeout(20);
    running--;
    return number;
  }
  assert.deepEqual(await Promise.all(numbers.map((n) => limiters[n % 2].schedule(job, n))), numbers);
}

({ bullboard, unstorage, bottleneck })[process.argv[2]]().then(() => process.exit(0));
