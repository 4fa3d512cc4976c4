// An API that adds a job for each value, and a worker that puts those values into a set.
import { createServer } from "node:http";
import { createRequire } from "node:module";
import process from "node:process";

const require = createRequire(import.meta.url);
const { Queue, Worker } = require("bullmq");
const Redis = require("ioredis");

const connection = { host: "redis", maxRetriesPerRequest: null, keepAlive: 10_000 };
const redis = new Redis(connection).on("error", () => {});

if (process.argv[2] === "worker") {
  /** @param {{ name: string }} job */
  const work = (job) => redis.sadd("done", job.name);
  const worker = new Worker("jobs", work, { connection, maxStalledCount: 100 });
  worker.on("error", () => {});
  process.on("SIGTERM", () => worker.close().then(() => process.exit()));
} else {
  const queue = new Queue("jobs", { connection }).on("error", () => {});
  createServer(async (request, response) => {
    try {
      if (request.method === "POST") await queue.add(request.url?.slice(1), {}, { attempts: 100 });
      response.end(request.method === "GET" ? JSON.stringify(await redis.smembers("done")) : "");
    } catch {
      response.writeHead(503).end();
    }
  }).listen(8080);
}
