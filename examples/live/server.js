// The backend of a page with live updates. It has the tenant's API key, and visitors never see it.
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";

import { connect } from "insi";

const { INSI_ENDPOINT, PORT = "8000", TOKEN_SECONDS = "600" } = process.env;
const ORGANIZATIONS = new Map([
  ["ada", "acme"],
  ["bob", "acme"],
  ["eve", "globex"],
]);
const db = connect();

async function respond(request, response) {
  const { pathname, searchParams } = new URL(request.url, "http://localhost");
  const send = (type, body) => response.setHeader("content-type", type).end(body);
  if (pathname === "/") {
    const page = await readFile(new URL("index.html", import.meta.url), "utf8");
    return send("text/html; charset=utf-8", page.replace("$INSI_ENDPOINT", INSI_ENDPOINT));
  }
  const [, module] = /^\/insi\/([\w.-]+\.js)$/.exec(pathname) ?? [];
  if (module) {
    return send("text/javascript", await readFile(new URL(module, import.meta.resolve("insi"))));
  }

  const user = searchParams.get("user"); // Your application takes this from its session.
  const organization = ORGANIZATIONS.get(user);
  if (!organization) return response.writeHead(403).end();
  const online = `online/${organization}/`;
  switch (`${request.method} ${pathname}`) {
    case "POST /token": {
      const topics = [`user/${user}`, `organization/${organization}`];
      const { token } = await db.createToken(Number(TOKEN_SECONDS), { topics });
      return send("text/plain", token);
    }
    case "POST /message": {
      const to = searchParams.get("to");
      if (to && ORGANIZATIONS.get(to) !== organization) return response.writeHead(403).end();
      const topic = to ? `user/${to}` : `organization/${organization}`;
      await db.publish(topic, { from: user, text: await text(request) });
      return response.end();
    }
    case "GET /presence": {
      // The entry lasts as long as this request, or for seconds after a crash of this process.
      const left = new Promise((resolve) => response.on("close", resolve));
      const registration = await db.register(online + crypto.randomUUID(), user);
      response.writeHead(200, { "content-type": "text/event-stream" }).flushHeaders();
      await left;
      return registration.close();
    }
    case "GET /online": {
      const users = new Set();
      for await (const entry of db.cache.list(online)) users.add(entry.text);
      return send("text/plain", [...users].sort().join(", "));
    }
    default:
      return response.writeHead(404).end();
  }
}

const server = createServer((request, response) => {
  respond(request, response).catch((error) => {
    console.error(error);
    if (!response.headersSent) response.writeHead(500);
    response.end();
  });
});
server.listen(Number(PORT), "127.0.0.1", () => {
  console.log(`Open http://127.0.0.1:${server.address().port}/?user=ada`);
});
