const fs = require("fs");
const { setTimeout: sleep } = require("timers/promises");

const manual = (name) => new Function(`${fs.readFileSync("manual.js")}; return ${name}`)();
const note = (name, number) => fs.appendFileSync(name, `${number}\n`);
const report = (error) => console.log(String(error));

async function repeat(act) {
  for (let number = 0; !fs.existsSync("enough"); number++) {
    await act(number).then(() => note("accepted", number), report);
    await sleep(50);
  }
  process.exit(0);
}

const programs = {
  ioredis() {
    const client = new (require("ioredis"))(manual("connection")).on("error", report);
    repeat((number) => client.set(`key:${number}`, number));
  },
  async redis() {
    const client = require("redis").createSentinel(manual("options")).on("error", report);
    await client.connect();
    repeat((number) => client.set(`key:${number}`, number));
  },
  add() {
    const queue = new (require("bullmq").Queue)("jobs", { connection: manual("connection") });
    queue.on("error", report);
    repeat((number) => queue.add("job", { number }));
  },
  work() {
    const work = async (job) => note("done", job.data.number);
    new (require("bullmq").Worker)("jobs", work, { connection: manual("connection") }).on("error", report);
  },
};
programs[process.argv[2]]();
