const { appendFileSync } = require("node:fs");
const { setTimeout: sleep } = require("node:timers/promises");
const { Queue, Worker } = require("bullmq");

const { hostname: host, port } = new URL(process.env.REDIS_URL);
const connection = { host, port: Number(port) };

async function add() {
  const queue = new Queue("jobs", { connection });
  for (let number = 0; number < Number(process.env.JOBS); number++) {
    await queue.add("note", { number });
    if (process.env.PAUSE_MS) await sleep(Number(process.env.PAUSE_MS));
  }
  await queue.close();
}

const note = async (job) => appendFileSync(process.env.DONE, `${job.data.number}\n`);
if (process.argv[2] === "add") add();
else new Worker("jobs", note, { connection }).on("error", console.error);
