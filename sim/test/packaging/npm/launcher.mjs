#!/usr/bin/env node
// Runs the program beside this file. The package installs on each platform, so that a team with
// some Macs can share one lock file. Where the program cannot run, this points to the manual.

import { spawn } from "node:child_process";
import { readFileSync } from "node:fs";
import { constants } from "node:os";
import { relative } from "node:path";
import process from "node:process";
import { isatty } from "node:tty";
import { fileURLToPath } from "node:url";

/** The program's own exit code for a host that cannot simulate. */
const HARNESS = 4;

/** @type {NodeJS.Signals[]} */
const FORWARDED = ["SIGHUP", "SIGINT", "SIGQUIT", "SIGTERM"];

/** @returns {boolean} */
function isSupported() {
  if (process.platform !== "linux" || process.arch !== "x64") return false;
  // The report would otherwise look up the names of this host's sockets.
  Object.assign(process.report, { excludeNetwork: true });
  const report = /** @type {{ header: { glibcVersionRuntime?: string } }} */ (
    process.report.getReport()
  );
  const [major, minor] = (report.header.glibcVersionRuntime ?? "0.0").split(".").map(Number);
  return major > 2 || (major === 2 && minor >= 34);
}

/**
 * The name that the program prints in its commands. Outside of npx, `PATH` may not have it.
 * @returns {string}
 */
function typedName() {
  const near = relative(process.cwd(), process.argv[1]);
  return near.startsWith("node_modules") ? near : process.argv[1];
}

/** @returns {void} */
function run() {
  const path = fileURLToPath(new URL("starling-test", import.meta.url));
  const program = spawn(path, process.argv.slice(2), { argv0: typedName(), stdio: "inherit" });
  for (const signal of FORWARDED) {
    // A terminal sends its Ctrl-C to the program too.
    const isTyped = signal === "SIGINT" && isatty(0);
    process.on(signal, () => {
      if (!isTyped) program.kill(signal);
    });
  }
  program.on("error", (error) => {
    process.stderr.write(`cannot start ${path}: ${error.message}\n`);
    process.exit(HARNESS);
  });
  program.on("exit", (code, signal) => {
    process.exit(signal === null ? code : 128 + constants.signals[signal]);
  });
}

if (isSupported()) {
  run();
} else {
  process.stderr.write(readFileSync(new URL("message.txt", import.meta.url)));
  process.exitCode = HARNESS;
}
