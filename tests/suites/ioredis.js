// Counts on fifty keys with a cluster client of ioredis, with its default settings, until its input
// ends. `cluster_clients.py` starts it, and judges what it prints: a line for each command.
const { Cluster } = require("ioredis");

const cluster = new Cluster([{ host: "127.0.0.1", port: Number(process.argv[2]) }]);
cluster.on("error", () => {}); // a command that suffers from it fails by itself
let goesOn = true;
process.stdin.on("end", () => (goesOn = false)).resume();

async function count() {
  for (let round = 0; goesOn; round++) {
    const key = `ioredis:${round % 50}`;
    console.log(key, String(await cluster.incr(key).catch((error) => error.message)));
  }
  cluster.disconnect();
}

count();
