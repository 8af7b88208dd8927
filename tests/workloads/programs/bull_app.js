const { appendFileSync } = require("node:fs");
const Queue = require("bull");

const queue = new Queue("jobs", process.env.REDIS_URL);

async function add() {
  for (let number = 0; number < Number(process.env.JOBS); number++) await queue.add({ number });
  await queue.close();
}

queue.on("error", console.error);
if (process.argv[2] === "add") add();
else queue.process(async (job) => appendFileSync(process.env.DONE, `${job.data.number}\n`));
