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
const ROOM = /^\w{1,40}$/; // With a "*" at its end, a topic would cover other rooms.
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
  if (!organization) return response.writeHead(401).end();
  const online = `online/${organization}/`;
  const roomTopic = (room) => `room/${organization}/${room}`;
  switch (`${request.method} ${pathname}`) {
    case "POST /token": {
      const topics = [`user/${user}`, `organization/${organization}`];
      const joined = await db.get(`room-of/${user}`);
      if (joined) topics.push(roomTopic(joined.text));
      // All tokens of this user share the limits, so nobody can crowd out the other visitors.
      const limits = { subscribers: 5, requestsPerSecond: 20 };
      const seconds = Number(TOKEN_SECONDS);
      const { token } = await db.createToken(seconds, { topics, subject: user, limits });
      return send("text/plain", token);
    }
    case "POST /join": {
      const room = searchParams.get("room") ?? "";
      if (!ROOM.test(room)) return response.writeHead(400).end();
      await db.set(`room-of/${user}`, room);
      return response.end();
    }
    case "POST /message": {
      const to = searchParams.get("to");
      let topic = `organization/${organization}`;
      if (to?.startsWith("#") && ROOM.test(to.slice(1))) topic = roomTopic(to.slice(1));
      else if (ORGANIZATIONS.get(to) === organization) topic = `user/${to}`;
      else if (to) return response.writeHead(403).end();
      await db.publish(topic, { from: user, text: await text(request) });
      return response.end();
    }
    case "POST /presence": {
      // The entry lasts as long as this request, or for seconds after a crash of this process.
      const left = new Promise((resolve) => response.on("close", resolve));
      const registration = await db.register(online + crypto.randomUUID(), user);
      response.writeHead(200, { "content-type": "text/plain" }).flushHeaders();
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
