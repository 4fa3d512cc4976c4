// A payment service and an app that speak gRPC, with text in place of protocol buffers.
import { randomUUID } from "node:crypto";
import http from "node:http";
import http2 from "node:http2";
import process from "node:process";

const type = process.env.TYPE ?? "application/grpc";
const orders = new Set();

const framed = (text) => `\0\0\0\0${String.fromCharCode(text.length)}${text}`;

async function read(stream) {
  let text = "";
  for await (const chunk of stream) text += chunk;
  return text.slice(5);
}

function pay() {
  const server = http2.createServer(async (request, response) => {
    const key = await read(request).catch(() => "");
    if (key && request.url.endsWith("Charge")) orders.add(key);
    response.writeHead(200, { "content-type": type }).addTrailers({ "grpc-status": 0 });
    response.end(framed(`${orders.size}`));
  });
  server.listen(50051, "0.0.0.0");
}

function connect() {
  const options = { ALPNProtocols: ["h2"] };
  return http2.connect(process.env.URL ?? "http://pay:50051", options).on("error", () => {});
}

function app() {
  let session = connect();
  async function call(method, text) {
    if (session.closed || session.destroyed) session = connect();
    const stream = session.request({
      ":method": "POST", ":path": `/pay.v1.Pay/${method}`, "content-type": type,
    });
    let status;
    const note = (headers) => { status = headers["grpc-status"] ?? status; };
    const reply = await read(stream.on("response", note).on("trailers", note).end(framed(text)));
    if (status !== "0") throw new Error(`the call has the status ${status}`);
    return reply;
  }
  async function insist(method, text) {
    for (;;) {
      try {
        return await call(method, text());
      } catch (error) {
        process.stdout.write(`${error.message}\n`);
        await new Promise((done) => { globalThis.setTimeout(done, 200); });
      }
    }
  }
  http.createServer(async (request, response) => {
    if (request.url === "/audit") {
      response.statusCode = Number(await insist("Count", () => "all")) === orders.size ? 200 : 500;
    } else {
      const order = randomUUID();
      await insist("Charge", () => (process.env.KEY ? order : randomUUID()));
      orders.add(order);
    }
    response.end();
  }).listen(80, "0.0.0.0");
}

({ pay, app })[process.argv[2]]();
