// Queues with the manual's hash tags, each with its worker in this process. The argument names one.
const { appendFileSync } = require("node:fs");

const url = process.env.REDIS_URL;
const jobs = Number(process.env.JOBS);
const note = async (job) => appendFileSync(process.env.DONE, `${job.data.number}\n`);

async function bullmq() {
  const { Queue, Worker } = require("bullmq");
  const { hostname: host, port } = new URL(url);
  const connection = { host, port: Number(port) };
  const options = { connection, prefix: "{jobs}" };
  const queue = new Queue("mail", options);
  for (let number = 0; number < jobs; number++) await queue.add("note", { number });
  new Worker("mail", note, options).on("error", console.error);
}

async function bull() {
  const Queue = require("bull");
  const queue = new Queue("mail", url, { prefix: "{jobs}" });
  for (let number = 0; number < jobs; number++) await queue.add({ number });
  queue.on("error", console.error).process(note);
}

({ bullmq, bull })[process.argv[2]]();
