// ioredis subscribes, plainly and as a cluster client. Each notes the numbers that it hears, plus its own.
const { appendFileSync } = require("node:fs");
const Redis = require("ioredis");

const url = process.env.REDIS_URL;
for (const [own, client] of [new Redis(url), new Redis.Cluster([url])].entries()) {
  client.on("error", (error) => console.log(error.message));
  client.on("message", (_, text) => appendFileSync(process.env.DONE, `${Number(text) + own}\n`));
  client.subscribe("news");
}
