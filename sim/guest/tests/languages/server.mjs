// Registers in files, each replaced by a rename.
import { open, readFile, rename } from "node:fs/promises";
import { createServer } from "node:http";
import process from "node:process";

const folder = await open(".");
// A killed process may have left a rename that is visible but not synced.
await folder.sync();

async function read(key) {
  try {
    return await readFile(key, "utf8");
  } catch (error) {
    if (error.code === "ENOENT") return "none";
    throw error;
  }
}

async function write(key, value) {
  const file = await open("new", "w");
  await file.writeFile(value);
  await file.sync();
  await file.close();
  await rename("new", key);
  if (process.argv[2] !== "no-sync") await folder.sync();
  return "ok";
}

let turn = Promise.resolve();
createServer((request, response) => {
  const [, key, value] = request.url.split("/");
  turn = turn.then(async () => {
    response.end(`${await (request.method === "PUT" ? write(key, value) : read(key))}\n`);
  });
}).listen(8080);
