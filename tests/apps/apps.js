// Libraries of npm as their docs show them: node apps.js NAME DOOR PORT KEY OTHER_PORT
const { deepStrictEqual: equal, rejects } = require("node:assert");
const { once } = require("node:events");

const [name, , port, key, otherPort] = process.argv.slice(2);
const host = "127.0.0.1";
const PAGE = "x".repeat(20000);
const DAY_S = 86400;

async function middle() {
  console.log("middle");
  await once(process.stdin, "data");
}

const ioredis = () => new (require("ioredis"))(Number(port), host);
const nodeRedis = () => require("redis").createClient({ url: `redis://${host}:${port}` }).connect();

// Each limiter lets two calls pass before the middle, and one more after it.
async function allowsThree(...limiters) {
  for (const hit of limiters) equal([await hit(), await hit()], [true, true]);
  await middle();
  for (const hit of limiters) equal([await hit(), await hit(), await hit()], [true, false, false]);
}

async function served(middleware, page) {
  const server = require("express")().use(middleware).get("/", page).listen(0, host);
  await once(server, "listening");
  return `http://${host}:${server.address().port}/`;
}

async function keyvOn(store) {
  const keyv = new (require("keyv").Keyv)({ store, namespace: key });
  keyv.on("error", (error) => { throw error; });
  await keyv.set("page", PAGE, 600000);
  await keyv.setMany([{ key: "a", value: 1 }, { key: "b", value: { cart: [2] } }]);
  await middle();
  equal([await keyv.get("page"), await keyv.get(["a", "b", "none"])], [PAGE, [1, { cart: [2] }, undefined]]);
  await keyv.deleteMany(["a", "b"]);
  equal(await keyv.get("a"), undefined);
  await keyv.clear();
  equal(await keyv.get("page"), undefined);
}

const programs = {
  async redlock() {
    const redlock = new (require("redlock"))([ioredis()], { retryCount: 0 });
    redlock.on("clientError", (error) => { throw error; });
    let lock = await redlock.lock([key, `${key}2`], 300000);
    await middle();
    await rejects(redlock.lock(key, 1000), /Exceeded 0 attempts/);
    lock = await lock.extend(300000);
    await lock.unlock();
    await (await redlock.lock(key, 300000)).unlock();
  },

  // Its own client speaks HTTP. It passes an empty name in KEYS for a key that it does not use.
  async upstash() {
    const { Ratelimit } = require("@upstash/ratelimit");
    const client = ioredis();
    const send = (command) => (script, keys, args) => client[command](script, keys.length, ...keys, ...args);
    const redis = { eval: send("eval"), evalsha: send("evalsha") };
    const kinds = [Ratelimit.fixedWindow(3, "20 d"), Ratelimit.slidingWindow(3, "20 d"), Ratelimit.tokenBucket(3, "20 d", 3)];
    await allowsThree(...kinds.map((limiter, number) => {
      const limit = new Ratelimit({ redis, limiter, prefix: `${key}${number}`, ephemeralCache: false, timeout: 0 });
      return async () => (await limit.limit("ann")).success;
    }));
  },

  async semaphore() {
    const { Mutex, Semaphore } = require("redis-semaphore");
    const client = ioredis();
    const options = { lockTimeout: 300000, acquireTimeout: 300000, acquireAttemptsLimit: 1 };
    const mutexes = [0, 1].map(() => new Mutex(client, key, options));
    const places = [0, 1, 2].map(() => new Semaphore(client, key, 2, options));
    for (const held of [mutexes[0], places[0], places[1]]) await held.acquire();
    await middle();
    for (const [held, waiting] of [mutexes, places.slice(1)]) {
      equal(await waiting.tryAcquire(), false);
      await held.release();
      equal(await waiting.tryAcquire(), true);
    }
  },

  async flexible() {
    const { RateLimiterRedis } = require("rate-limiter-flexible");
    const stores = [{ storeClient: ioredis() }, { storeClient: await nodeRedis(), useRedisPackage: true }];
    const refused = (why) => { if (why instanceof Error) throw why; return false; };
    await allowsThree(...stores.map((store, number) => {
      const limiter = new RateLimiterRedis({ ...store, points: 3, duration: DAY_S });
      return () => limiter.consume(key + number).then(() => true, refused);
    }));
  },

  async expressLimit() {
    const client = await nodeRedis();
    const { RedisStore } = require("rate-limit-redis");
    const store = new RedisStore({ prefix: key, sendCommand: (...words) => client.sendCommand(words) });
    const limiter = require("express-rate-limit").rateLimit({ windowMs: DAY_S * 1000, limit: 3, store });
    const url = await served(limiter, (request, response) => response.send("page"));
    await allowsThree(async () => ({ 200: true, 429: false })[(await fetch(url)).status]);
  },

  async asyncLimiter() {
    const limiter = new (require("async-ratelimiter"))({ db: ioredis(), max: 3, duration: DAY_S * 1000 });
    await allowsThree(async () => (await limiter.get({ id: key })).remaining > 0);
  },

  keyv: () => keyvOn(new (require("@keyv/redis").default)(`redis://${host}:${port}`)),
  keyvMemcache: () => keyvOn(new (require("@keyv/memcache").default)(`${host}:${port}`)),

  async expressSession() {
    // The package has an entry only for `import`, which does not look in NODE_PATH.
    const { RedisStore } = require(`${process.env.NODE_PATH}/connect-redis/dist/connect-redis.js`);
    const store = new RedisStore({ client: await nodeRedis() });
    const sessions = require("express-session")({ store, secret: key, resave: false, saveUninitialized: false });
    const url = await served(sessions, ({ session }, response) => {
      session.visits = (session.visits || 0) + 1;
      response.json(session.visits);
    });
    const first = await fetch(url);
    const headers = { cookie: first.headers.get("set-cookie").split(";")[0] };
    const visit = async () => (await fetch(url, { headers })).json();
    equal([await first.json(), await visit()], [1, 2]);
    await middle();
    equal([await visit(), await visit()], [3, 4]);
  },

  async nodeRedis() {
    const client = await nodeRedis();
    const board = `${key}z`;
    equal(await client.multi().set(key, "1").zAdd(board, { score: 1.5, value: "ann" }).exec(), ["OK", 1]);
    await middle();
    equal(await client.eval("return redis.call('incrby', KEYS[1], ARGV[1])", { keys: [key], arguments: ["2"] }), 3);
    equal(await client.zRangeWithScores(board, 0, -1), [{ value: "ann", score: 1.5 }]);
  },

  async socketIo() {
    const { createAdapter } = require("@socket.io/redis-adapter");
    const [sender, receiver] = await Promise.all([port, otherPort].map(async (at) => {
      const redis = new (require("ioredis"))(Number(at), host);
      const http = require("node:http").createServer().listen(0, host);
      await once(http, "listening");
      return new (require("socket.io").Server)(http, { adapter: createAdapter(redis, redis.duplicate(), { key }) });
    }));
    const browser = require("socket.io-client").io(`http://${host}:${receiver.httpServer.address().port}`);
    await once(browser, "connect");
    for (const text of ["before", "after"]) {
      const { adapter } = sender.of("/");
      while ((await adapter.serverCount()) < 2) await require("node:timers/promises").setTimeout(20);
      // A reply on these connections follows the confirmations of all their subscriptions.
      for (const server of [sender, receiver]) await server.of("/").adapter.subClient.ping();
      const heard = once(browser, "news");
      sender.emit("news", text);
      equal(await heard, [text]);
      equal((await sender.fetchSockets()).map((socket) => socket.id), [browser.id]);
      if (text === "before") await middle();
    }
  },

  async memjs() {
    const client = require("memjs").Client.create(`${host}:${port}`, { timeout: 60 });
    equal([await client.set(key, PAGE, {}), await client.add(key, "other", {})], [true, false]);
    await middle();
    equal(String((await client.get(key)).value), PAGE);
    equal((await client.increment(`${key}n`, 2, { initial: 5 })).value, 5);
    equal([await client.delete(key), (await client.get(key)).value], [true, null]);
  },
};

programs[name]().then(() => process.stdout.write("done\n", () => process.exit(0)));
