// node dynamodb_apps.js PROGRAM ENDPOINT TABLE_DEFINITION: see dynamodb_apps.py.
const assert = require("node:assert/strict");
const { DynamoDB } = require("@aws-sdk/client-dynamodb");
const { DynamoDBDocument, paginateQuery } = require("@aws-sdk/lib-dynamodb");

const [program, endpoint, definition] = process.argv.slice(2);
assert.match(endpoint, /^http:\/\/127\.0\.0\.1:\d+$/);
const plain = new DynamoDB({ endpoint });
const client = DynamoDBDocument.from(plain);
const { TableName } = JSON.parse(definition);

async function sdk() {
  const key = (sk) => ({ pk: "bank", sk });
  const puts = ["a", "b", "c"].map((sk) => ({ PutRequest: { Item: { ...key(sk), n: 10 } } }));
  assert.deepEqual((await client.batchWrite({ RequestItems: { [TableName]: puts } })).UnprocessedItems, {});
  const add = (sk, n) => ({
    Update: {
      TableName,
      Key: key(sk),
      UpdateExpression: "ADD n :n",
      ConditionExpression: "n >= :needed",
      ExpressionAttributeValues: { ":n": n, ":needed": -n },
    },
  });
  await client.transactWrite({ TransactItems: [add("a", -4), add("b", 4)] });
  await assert.rejects(client.transactWrite({ TransactItems: [add("a", -7), add("c", 7)] }), {
    name: "TransactionCanceledException",
  });
  const query = { KeyConditionExpression: "pk = :p", ExpressionAttributeValues: { ":p": "bank" } };
  const found = [];
  for await (const page of paginateQuery({ client, pageSize: 2 }, { TableName, ConsistentRead: true, ...query })) {
    found.push(...page.Items.map((item) => item.n));
  }
  assert.deepEqual(found, [6, 14, 10]);
}

async function electrodb() {
  const { Entity } = require("electrodb");
  const by = (field, ...composite) => ({ field, composite });
  const users = new Entity(
    {
      model: { entity: "user", version: "1", service: "app" },
      attributes: { id: { type: "string" }, team: { type: "string" }, points: { type: "number" } },
      indexes: {
        user: { pk: by("pk", "id"), sk: by("sk") },
        team: { index: "byTeam", pk: by("gpk", "team"), sk: by("gsk", "id") },
      },
    },
    { client, table: TableName },
  );
  await users.put(["ann", "bob", "cy"].map((id) => ({ id, team: "red", points: 1 }))).go();
  await assert.rejects(users.create({ id: "ann", team: "red" }).go(), /conditional request failed/);
  const moved = await users.patch({ id: "bob" }).set({ team: "blue" }).add({ points: 2 }).go({ response: "all_new" });
  assert.deepEqual(moved.data, { id: "bob", team: "blue", points: 3 });
  const members = async (team) =>
    (await users.query.team({ team }).go({ order: "desc", pages: "all" })).data.map((user) => user.id).join();
  // A global index may be stale for a moment.
  const until = Date.now() + 30_000;
  while ((await members("red")) !== "cy,ann" || (await members("blue")) !== "bob") {
    assert.ok(Date.now() < until, "the index does not follow");
  }
}

async function sessions() {
  const { promisify } = require("node:util");
  const Store = require("connect-dynamodb")(require("express-session"));
  const table = `${TableName}-sessions`;
  const store = new Store({ client: plain, table });
  const [set, get, reap] = [store.set, store.get, store.reap].map((method) => promisify(method).bind(store));
  await store.initialize();
  await set("old", { cookie: { maxAge: -60_000 }, user: "ann" });
  await set("new", { cookie: { maxAge: 600_000 }, user: "bob" });
  const ids = async () =>
    (await client.scan({ TableName: table, ConsistentRead: true })).Items.map((item) => item.id).sort().join();
  assert.equal(await ids(), "sess:new,sess:old");
  // Its scan reads one copy, which may be stale for a moment.
  const until = Date.now() + 30_000;
  while ((await ids()) !== "sess:new") {
    assert.ok(Date.now() < until, "the expired session stays");
    await reap();
  }
  assert.equal((await get("new")).user, "bob");
}

plain
  .createTable(JSON.parse(definition))
  .then({ sdk, electrodb, sessions }[program])
  .then(() => console.log("done"));
